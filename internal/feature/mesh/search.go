package mesh

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

const (
	firstPause = 200 * time.Millisecond // between the first two rounds; each further pause is twice as long
	// lostPause is the longest pause while no way works. After lostLong it is twice that.
	lostPause = time.Second
	lostLong  = 30 * time.Second
	// betterPause is the longest pause while a way works. It lets a NAT forget an attempt that took a port.
	betterPause = 45 * time.Second
	// portRest is longer than NATs keep a flow without packets. Linux keeps one for 180 s at most.
	portRest = 200 * time.Second

	badRounds = 30 // that follow each other closely while the way loses packets
	tcpRound  = 2  // the first round that opens links
	dialTime  = 3 * time.Second
	maxDials  = 4 // of a round
)

// search is a pair's search for a way, or for a better one.
type search struct {
	round   int
	last    time.Time // of a round
	sound   bool      // the current way answered at the last step
	resumed bool      // the way from before the pair's sleep was tried
	dialing int
	rested  time.Time // when the mesh's own port was last tried beside a way from the second one

	addrs  []netip.AddrPort // from the other end's last call
	answer time.Time        // when to send to these, because the other end has called; zero: never
}

// again starts the search from its beginning.
func (s *search) again() { s.round, s.last = 0, time.Time{} }

// seek tries the ways that may be better than the current one. It reports whether its next step is due soon.
func (e *Engine) seek(p *pair, now time.Time) bool {
	s, w := &p.search, p.current
	if !s.answer.IsZero() && !now.Before(s.answer) {
		s.answer = time.Time{}
		e.tryAddrs(p, s.addrs, false, now)
	}
	if p.last != nil && !s.resumed {
		s.resumed = true
		e.ping(p, p.last, 0, now)
	}
	if p.last != nil && p.last.waiting {
		return true
	}
	sound := w.works() && w.misses == 0
	if s.sound != sound && !sound {
		s.again()
	}
	s.sound = sound
	straight := sound && w.straight()
	if straight && (w.lan && w.rtt < worthGain || s.resumed && now.Sub(p.busySince) < busyFor) {
		return false
	}
	pause := min(firstPause<<min(max(s.round-1, 0), 10), betterPause)
	switch {
	case straight && s.round > 1:
		pause = betterPause
	case sound && w.losses.bad() && s.round < badRounds:
		pause = min(pause, 2*lostPause)
	case w.works() && !sound:
		pause = firstPause
	case !sound && now.Sub(p.lost) > lostLong && s.round > 30:
		pause = 2 * lostPause
	case !sound:
		pause = min(pause, lostPause)
	}
	if now.Sub(s.last) >= pause {
		e.round(p, sound, now)
		s.round, s.last = s.round+1, now
	}
	return s.round <= tcpRound || !s.answer.IsZero()
}

// round sends one ping to each address of the other end, and a call through each home.
func (e *Engine) round(p *pair, sound bool, now time.Time) {
	w := p.current
	if w != nil && w.failed {
		w.local = netip.Addr{} // the machine may have lost that address
		e.ping(p, w, 0, now)
	}
	if sound && w.side && w.straight() {
		// The NAT has a dead flow for the mesh's own port, which each packet would keep.
		if now.Sub(p.chosen) < portRest || now.Sub(p.search.rested) < portRest {
			return
		}
		p.search.rested = now
	}
	e.tryAddrs(p, p.node.Endpoints, false, now)
	if sound && w.straight() {
		return
	}
	bad := w != nil && w.losses.bad()
	if p.node.Relay && p.search.round > tcpRound && (!p.isHop() || w.link != nil || bad) {
		e.tryAddrs(p, p.node.Endpoints[:min(len(p.node.Endpoints), 1)], true, now)
	}
	linked := false
	for _, other := range p.ways {
		if bad && other.link != nil && other.misses < failMisses {
			linked = true
			e.ping(p, other, 0, now)
		}
	}
	for _, home := range e.homes {
		if home != p && home.isHop() {
			// The fault may be at this end, and concern the ways to the homes, too.
			if w != nil && !sound && p.search.round <= tcpRound && now.Sub(home.current.answered) > unheardPing {
				home.doubted, home.busy = true, now
			}
			e.ping(p, p.way(wayKey{via: home}), isCall, now)
		}
	}
	if p.node.Relay && p.search.round >= tcpRound && p.search.dialing == 0 && (!p.isHop() || w.misses >= tcpRound || bad && !linked) {
		for _, to := range p.node.Endpoints[:min(len(p.node.Endpoints), maxDials)] {
			p.search.dialing++
			e.dials = append(e.dials, dial{pair: p, to: to})
		}
	}
}

// tryAddrs pings addresses, with side from the second port.
func (e *Engine) tryAddrs(p *pair, addrs []netip.AddrPort, side bool, now time.Time) {
	for _, a := range addrs {
		if e.isOwn(a.Addr()) && a.Port() == e.self.Port {
			continue // another site has the same private range
		}
		if !p.node.Relay && e.wouldScan(a.Addr()) {
			continue
		}
		if w := p.way(wayKey{addr: a, side: side}); (w != p.current || w.failed) && (w.asked.IsZero() || now.Sub(w.asked) >= pingGap) {
			w.waiting = false
			e.ping(p, w, 0, now)
		}
	}
}

// leavesPublic reports whether packets to an address would leave from a public one.
func (e *Engine) leavesPublic(to netip.Addr) bool {
	return slices.ContainsFunc(e.own, func(p netip.Prefix) bool { return spec.PublicAddr(p.Addr()) }) && spec.PublicAddr(e.machine.Source(to))
}

// wouldScan reports whether packets to an address would go to a hoster who takes them for a scan.
func (e *Engine) wouldScan(to netip.Addr) bool { return !spec.PublicAddr(to) && e.leavesPublic(to) }

// hearCall opens this node's NAT to a caller. Its own pings follow when the caller has had time to open the other NAT.
func (e *Engine) hearCall(p *pair, addrs []netip.AddrPort, rtt time.Duration, now time.Time) {
	if p.search.addrs = addrs; !p.search.answer.IsZero() {
		return // the same call by another relay
	}
	for _, a := range addrs {
		if head, body := e.seal(p, note{}, 0); body != nil && !e.isOwn(a.Addr()) && !e.leavesPublic(a.Addr()) {
			e.machine.Knock(a, append(head, body...))
		}
	}
	p.search.answer = now.Add(max(rtt, firstPause) + fastTick)
}

// dial is a link that Run is to open.
type dial struct {
	pair  *pair
	to    netip.AddrPort
	probe []byte // in place of a pair: the only packet of the link
}

func (e *Engine) dial(ctx context.Context, d dial) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	if d.probe != nil {
		e.dialProbe(ctx, d)
		return
	}
	link, err := e.machine.Dial(ctx, d.to)
	e.mu.Lock()
	defer e.mu.Unlock()
	p := d.pair
	p.search.dialing = max(p.search.dialing-1, 0)
	if err != nil {
		return
	}
	if !p.isAwake.Load() || p.isHop() && p.current.misses == 0 && !p.current.losses.bad() {
		link.Close()
		return
	}
	now := time.Now()
	p.drop(func(w *way) bool { return w.link != nil && w.misses > 0 && now.Sub(w.asked) > dialTime })
	e.ping(p, p.way(wayKey{link: link}), 0, now)
}

// shareNAT reports whether the other end has called from one of this node's public addresses.
func (e *Engine) shareNAT(p *pair, now time.Time) bool {
	return slices.ContainsFunc(e.sightings(now), func(own netip.AddrPort) bool {
		return !e.isOwn(own.Addr()) && slices.ContainsFunc(p.search.addrs, func(a netip.AddrPort) bool { return a.Addr() == own.Addr() })
	})
}
