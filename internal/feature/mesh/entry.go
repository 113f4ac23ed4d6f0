package mesh

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// A node that others see at its own address may still be behind a firewall that passes only answers. So it asks other nodes
// for a probe: a note from a port that it has sent nothing to.

const (
	probeRounds = 6
	probePause  = 500 * time.Millisecond
	// The times between two measurements.
	openFor   = time.Minute
	closedFor = 30 * time.Second
	// calledFor is longer than a node takes to try all addresses of another.
	calledFor = 100 * time.Second
	// doubtedFor is longer than the pause between the pings of a node that uses an address.
	doubtedFor = 2*homePing + time.Second
)

// Entry is whether unasked packets reach a node.
type Entry int

// Values of Entry.
const (
	Unmeasured Entry = iota
	Reached
	Shut
)

// entry measures the Entry of this node.
type entry struct {
	forwarded bool
	verdict   Entry
	doubted   bool // the last measurement has failed, after one that passed

	round           int       // of the measurement; 0: none runs
	due             time.Time // its next round
	answers, probes int       // that other nodes have given in it, and said to have sent

	called map[netip.Addr]time.Time // the public addresses of NATs that pings were sent to
	openAt netip.Addr               // the last of these that a probe was sent to
}

// SetForwarded tells the Engine whether a NAT is said to pass the mesh's port to this node.
func (e *Engine) SetForwarded(forwarded bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.entry.forwarded = forwarded
}

// checkEntry does the next round of a measurement, if that is due.
func (e *Engine) checkEntry(now time.Time) {
	x := &e.entry
	if now.Before(x.due) {
		return
	}
	probers := e.probers()
	if _, hidden := e.exposure(now); hidden && !x.forwarded {
		x.verdict, x.round = Unmeasured, 0
		return
	}
	switch {
	case x.round == probeRounds:
		x.conclude(now)
	case len(probers) > 0:
		if x.round++; x.round == 1 {
			x.answers, x.probes = 0, 0
		}
		x.due = now.Add(probePause + 2*probers[0].current.rtt)
		for _, p := range probers {
			e.ping(p, p.current, probing|probeByLink.when(x.round == 3), now)
		}
	}
}

// conclude ends a measurement in which no probe has arrived.
func (x *entry) conclude(now time.Time) {
	switch x.round = 0; {
	case x.probes == 0 && x.answers > 0: // none of them could send one
		x.reached(now)
	case x.probes < probeRounds/2:
	case x.verdict == Reached && !x.doubted:
		x.doubted = true
	default:
		x.verdict, x.due = Shut, now.Add(closedFor)
	}
}

func (x *entry) reached(now time.Time) {
	x.verdict, x.doubted, x.round, x.due = Reached, false, 0, now.Add(openFor)
}

// probers returns the nodes to ask: the homes, or else some others. Those beyond the LAN say more.
func (e *Engine) probers() []*pair {
	unfit := func(p *pair) bool { return !p.isHop() }
	all := slices.DeleteFunc(slices.Clone(e.homes), unfit)
	if len(e.homes) == 0 {
		all = slices.DeleteFunc(slices.Collect(maps.Keys(e.awake)), unfit)
		slices.SortFunc(all, func(a, b *pair) int { return int(a.number) - int(b.number) })
	}
	if far := slices.DeleteFunc(slices.Clone(all), func(p *pair) bool { return p.current.isInside() }); len(far) > 0 {
		all = far
	}
	return all[:min(len(all), homes)]
}

// probe sends the note that a ping on a way has asked for. It reports whether it has.
func (e *Engine) probe(p *pair, w *way, byLink bool, now time.Time) bool {
	if !e.hasCipher(p) || len(p.node.Endpoints) == 0 || w.via != nil {
		return false
	}
	if now.Sub(p.probed) < probePause/2 { // the ping may be a replay
		return true
	}
	p.probed = now
	// Strangers come to the advertised address. The way has another one if that is outdated, or private.
	first := p.node.Endpoints[0]
	targets := []netip.AddrPort{first}
	if used := netip.AddrPortFrom(w.addr.Addr(), first.Port()); used.IsValid() && used != first &&
		(spec.PublicAddr(used.Addr()) || !spec.PublicAddr(first.Addr())) {
		targets = append(targets, used)
	}
	for _, to := range slices.DeleteFunc(targets, func(to netip.AddrPort) bool { return e.wouldScan(to.Addr()) }) {
		head, body := e.seal(p, note{flags: isUnasked, seen: to}, 0)
		if packet := slices.Concat(head, body); byLink {
			e.dials = append(e.dials, dial{to: to, probe: packet})
		} else {
			e.machine.Probe(to, packet)
		}
	}
	return true
}

// dialProbe sends a probe on a link of its own. ctx has a deadline.
func (e *Engine) dialProbe(ctx context.Context, d dial) {
	if link, err := e.machine.Dial(ctx, d.to); err == nil {
		e.machine.Send(Place{Link: link}, nil, d.probe)
		<-ctx.Done()
		link.Close()
	}
}

// noteCalled remembers the address that a ping was sent to, if a NAT has passed it on.
func (e *Engine) noteCalled(at netip.Addr, now time.Time) {
	x := &e.entry
	if !x.forwarded || !spec.PublicAddr(at) {
		return
	}
	maps.DeleteFunc(x.called, func(_ netip.Addr, last time.Time) bool { return now.Sub(last) > calledFor })
	if x.called == nil {
		x.called = map[netip.Addr]time.Time{}
	}
	if _, known := x.called[at]; known || len(x.called) < MaxEndpoints {
		x.called[at] = now
	}
}

// noteOpen remembers the address that a probe was sent to, if a NAT has passed it on.
func (e *Engine) noteOpen(at netip.Addr, now time.Time) {
	e.noteCalled(at, now)
	if _, known := e.entry.called[at]; known && !e.isOwn(at) {
		e.entry.openAt = at
	}
}

// doubtCalled lets an address expire soon, unless a ping or a new probe arrives there. Other nodes see this one elsewhere now.
func (x *entry) doubtCalled(at netip.Addr, now time.Time) {
	if aged := now.Add(doubtedFor - calledFor); x.called[at].After(aged) {
		x.called[at], x.due = aged, time.Time{}
	}
}

// exposure reports whether all homes see this node at its own address, or one sees it behind a NAT.
func (e *Engine) exposure(now time.Time) (open, hidden bool) {
	// IPv6 has no NATs, but its firewalls are just as closed.
	has4 := slices.ContainsFunc(e.own, func(p netip.Prefix) bool { return p.Addr().Is4() })
	for _, at := range e.sightings(now) {
		if at.Addr().Is4() == has4 {
			own := e.isOwn(at.Addr()) && at.Port() == e.self.Port
			open, hidden = open || own, hidden || !own
		}
	}
	return open && !hidden, hidden
}
