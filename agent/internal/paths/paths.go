// Package paths finds out whether other nodes can be reached: over VXLAN, with packets of full length, or at all.
package paths

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/model/distance"
	"github.com/shoalnet/shoal/spec"
)

// How the data path to other nodes is probed. A node asks for echoes those that have
// an endpoint on a network that it has, too: all of them in turn, up to 64 a second,
// however many there are (packets of some 100 bytes, which the other's kernel answers
// by itself, also while its agent is being replaced). One that misses an answer is
// asked again at once. So a path that is dead is known after some two seconds where
// there are up to 32 such nodes, after 17 where there are 1,000, and works again
// after one or two.
//
// Load balancers avoid a dead path at once, which is cheap. The leader moves replicas for one, so it is told only after
// some more misses.
//
// A path without traffic is probed less often, until it misses an answer.
//
// An echo has to get there and back, as what is sent by a VIP has to: a path of which
// one direction is dead is dead for both ends.
const (
	pathTick      = 100 * time.Millisecond
	pathIdle      = 500 * time.Millisecond // between attempts at what has failed
	pathBeat      = time.Second            // between looks, while no path is watched
	pathInterval  = 500 * time.Millisecond // between probes of one node, where there are few
	pathRest      = 2 * time.Second        // the same without traffic; in the mesh five times that
	pathRate      = 64                     // probes per second of nodes in no doubt, and as many of dark ones
	pathBurst     = 32                     // probes per tick at most
	pathWait      = 500 * time.Millisecond // for an answer
	pathWitnesses = 3                      // nodes that are probed at least
	pathHurry     = 5 * time.Millisecond   // between looks, while a replica waits for first answers
	pathVerdicts  = 4 * time.Second        // that a replica waits for them at most
	pathMisses    = 3                      // in a row, until a path is held for dead
	pathSure      = 8                      // in a row, until the leader is told, which may recall replicas for that
	pathAgain     = 200 * time.Millisecond // between probes of a dead path that begins to answer
	pathDark      = time.Second            // between probes of a dead path, where there are few
	pathGood      = 2                      // answers in a row, until it is held for well
	// One that is dead again so soon has to answer twice as often in a row as the
	// last time, up to pathGoodMax: nobody is helped by a path that comes and goes.
	pathSoon    = 30 * time.Second
	pathGoodMax = 32
	pathLate    = 250 * time.Millisecond // of this process: what it could not hear meanwhile says nothing
)

// See pathPeer.expire. A limit that doesn't help ends before pathFarAfter probes.
const (
	pathNear     = 300 * time.Millisecond
	pathFarAfter = 30
)

// meshMisses takes the place of pathMisses where the mesh is between two nodes. Its way may lose packets, or be under
// repair. Gossip takes the same way, so it keeps new connections from a silent node meanwhile.
const meshMisses = int(distance.Down / pathWait)

// Prober asks other nodes for echoes over the data path, and does not wait for them.
type Prober interface {
	// Check returns an error once the namespace is another: the Prober must be closed.
	Check() error
	Send(to netip.Addr, seq uint16) error
	// Read tells of the answers that have come.
	Read(echoed func(from netip.Addr, seq uint16)) error
	Close() error
}

// paths is what is known of the data path to other nodes. It is pure: without
// sockets and clock.
type paths struct {
	mu    sync.Mutex
	peers map[string]*pathPeer // by node ID
	due   time.Time            // of the next tick
	// watched are the nodes that traffic goes to; nil: all.
	watched map[string]bool
	// asked is when a replica last began to wait for the paths. worked is when the newest answered probe was sent.
	asked, worked time.Time
	missed        func(node string) // see Config
	// outcome gets a node's number and its count of overdue probes, whenever a probe is answered in time or is overdue.
	outcome func(number, overdue int)
}

type pathPeer struct {
	name       string
	number     int
	to         netip.Addr // its RouterAddr
	addr       netip.Addr // on the underlay
	first      time.Time  // when it was first asked
	sent       time.Time
	seq, heard uint16 // of the last probe, and of the newest that was answered
	awaiting   bool
	late       bool // while awaiting, an answer came to an earlier probe
	misses     int  // in a row
	overdue    int  // probes in a row that were missed, or have waited in a queue
	far        bool // see expire
	limit      int  // of these, for the path to be dead
	rest       time.Duration
	good       int // answers in a row
	need       int // of these, for a dead path to be well
	dark       bool
	since      time.Time // of the last change of dark
	sure       time.Time // when it had been dark for long enough to tell the leader; zero: not yet
	answered   bool      // ever
	unmeasured bool      // it was not asked yet
}

// expire counts a probe that has no answer after pathWait. On a far path, such as a satellite's, answers may take twice
// as long. A path is far if they stay that late although its tasks were limited, until one comes within pathNear.
func (x *pathPeer) expire() {
	x.overdue++
	if oneBehind := x.late && x.heard == x.seq-1; oneBehind && (x.far || x.overdue > pathFarAfter) {
		x.overdue, x.far = 0, true
	}
}

func newPaths() *paths { return &paths{peers: map[string]*pathPeer{}, outcome: func(int, int) {}} }

// follow sets whom to probe, from a View: nodes that live, answer probes, and have
// an endpoint on a network that is here. Where a published port leads, that is so on
// every node. With floating addresses all nodes are probed: a node gives these up if it misses most of the others.
// A dead path is probed until it works, and further nodes are if there are few: one path doesn't show which end fails.
func (p *paths) follow(v *spec.View) {
	here := map[string]bool{}
	for _, n := range v.Networks {
		here[n.ID] = n.Driver != spec.DriverBridge
	}
	shares, endpoints := map[string]bool{}, v.AllEndpoints()
	for _, x := range v.Peers {
		shares[x.ID] = len(v.Addresses) > 0 ||
			x.ID != v.Self && slices.ContainsFunc(endpoints.On(x.ID), func(e *spec.Endpoint) bool { return here[e.Network] })
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	answers := func(x spec.Peer) bool {
		return x.ID != v.Self && x.Liveness != spec.PeerDead && x.Answers && x.Number >= 1 && x.Number <= spec.MaxNodes
	}
	needed, probes := 0, hasOverlay(v)
	for _, x := range v.Peers {
		if o := p.peers[x.ID]; o != nil && o.dark && answers(x) {
			shares[x.ID], probes = true, true
		}
		if shares[x.ID] && answers(x) {
			needed++
		}
	}
	// The nodes after this one are its witnesses, so that no node is everybody's.
	self := max(slices.IndexFunc(v.Peers, func(x spec.Peer) bool { return x.ID == v.Self }), 0)
	for i := 1; probes && needed < pathWitnesses && i < len(v.Peers); i++ {
		if x := v.Peers[(self+i)%len(v.Peers)]; !shares[x.ID] && answers(x) {
			shares[x.ID] = true
			needed++
		}
	}
	seen := map[string]bool{}
	own, _ := v.Peer(v.Self)
	for _, x := range v.Peers {
		if !answers(x) || !shares[x.ID] {
			continue
		}
		seen[x.ID] = true
		to := spec.RouterAddr(x.Number)
		if o := p.peers[x.ID]; o == nil || o.to != to || o.addr != x.Addr {
			p.peers[x.ID] = &pathPeer{number: x.Number, to: to, addr: x.Addr, need: pathGood, unmeasured: true}
		}
		o := p.peers[x.ID]
		if o.name, o.limit, o.rest = x.Name, pathMisses, pathRest; distance.Meshed(own.Addr, x.Addr) {
			o.limit, o.rest = meshMisses, 5*pathRest
		}
	}
	for id := range p.peers {
		if !seen[id] {
			delete(p.peers, id)
		}
	}
}

func hasOverlay(v *spec.View) bool {
	return slices.ContainsFunc(v.Networks, func(n spec.Network) bool { return n.Driver != spec.DriverBridge })
}

// hurry has some nodes asked at the next tick, and all that have neither answered nor missed a probe.
func (p *paths) hurry(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked = now
	for _, x := range p.peers {
		if x.good+x.misses == 0 && !x.dark {
			x.unmeasured, x.awaiting, x.sent = false, false, time.Time{}
		}
	}
}

// settled reports whether each path has worked, or is dead. Of many nodes, enough witnesses suffice.
// Unless all are dead, one must have worked since a time: the node may have been cut off just before.
func (p *paths) settled(since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	known, dead := 0, 0
	for _, x := range p.peers {
		if x.dark {
			dead++
		}
		if x.dark || x.answered {
			known++
		}
	}
	enough := min(len(p.peers), pathBurst)
	return known >= enough && (dead >= enough || !p.worked.Before(since))
}

// probe is an echo to be asked for.
type probe struct {
	to  netip.Addr
	seq uint16
}

// few tells how often each of n is probed, where that is every so often if there are
// few of them.
func few(every time.Duration, n int) time.Duration {
	return max(every, time.Duration(n)*time.Second/pathRate)
}

// tick tells whom to ask now. It has to be told first what has come (answer).
// changed: a path went dead.
func (p *paths) tick(now time.Time) (out []probe, changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	late := now.Sub(p.due) + pathTick
	stalled := !p.due.IsZero() && late > pathLate
	p.due = now.Add(pathTick)
	dark := 0
	for _, x := range p.peers {
		if x.dark {
			dark++
		}
	}
	well, dead := few(pathInterval, len(p.peers)-dark), few(pathDark, dark)
	// In the order of a map, which is another each time: who comes last has no
	// place in a burst.
	for id, x := range p.peers {
		if x.unmeasured {
			x.unmeasured = false
			// Spread, so that nodes that learn of each other at once don't ask at once.
			x.sent = now.Add(-time.Duration(rand.Int64N(int64(well))))
		}
		if x.awaiting && stalled {
			x.sent = x.sent.Add(late)
		}
		expired := x.awaiting && now.Sub(x.sent) >= pathWait
		if expired {
			x.awaiting = false
			x.expire()
			p.outcome(x.number, x.overdue)
			if x.late {
				// The way is slow, and not dead.
				x.late = false
			} else {
				x.good = 0
				x.misses++
				if p.missed != nil {
					p.missed(id)
				}
				if x.misses >= x.limit && !x.dark {
					if now.Sub(x.since) < pathSoon && !x.since.IsZero() {
						x.need = min(2*x.need, pathGoodMax)
					} else {
						x.need = pathGood
					}
					x.dark, x.since, changed = true, now, true
				}
				if x.dark && x.misses >= pathSure && x.sure.IsZero() {
					x.sure = now
				}
			}
		}
		due := well
		switch {
		case x.awaiting:
			continue
		case x.dark && x.good > 0:
			due = pathAgain
		case x.dark && !x.sure.IsZero():
			due = dead
		case expired, x.misses > 0, p.worked.Before(p.asked) && len(out) < pathWitnesses:
			due = 0
		case p.rests(id, x):
			due = max(x.rest, 4*well) - pathTick
		}
		if now.Sub(x.sent) >= due && len(out) < pathBurst {
			if x.seq++; x.first.IsZero() {
				x.first = now
			}
			x.sent, x.awaiting, x.late = now, true, false
			out = append(out, probe{x.to, x.seq})
		}
	}
	return out, changed
}

// watch sets the nodes that traffic goes to.
func (p *paths) watch(nodes []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watched = make(map[string]bool, len(nodes))
	for _, id := range nodes {
		p.watched[id] = true
	}
}

// rests reports whether a path works and has no traffic. p.mu is held.
func (p *paths) rests(id string, x *pathPeer) bool {
	return p.watched != nil && !p.watched[id] && x.answered && x.misses == 0 && !x.dark
}

// pause returns the time from a tick to the next. While all paths rest, that is a beat, which also reads their answers.
func (p *paths) pause(now time.Time, beat time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, x := range p.peers {
		if !p.rests(id, x) {
			return pathTick
		}
	}
	p.due = now.Add(beat)
	return beat
}

// answer notes one. changed: a path is well again.
func (p *paths) answer(from netip.Addr, seq uint16, now time.Time) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.peers {
		// A late answer counts, but not one from long ago, and none twice.
		if x.to != from || x.seq-seq > pathMisses || int16(seq-x.heard) <= 0 {
			continue
		}
		x.heard, x.answered = seq, true
		if seq == x.seq && x.awaiting {
			x.overdue, x.far = 0, x.far && now.Sub(x.sent) > pathNear
			p.outcome(x.number, 0)
		}
		if seq == x.seq {
			x.awaiting = false
			if x.sent.After(p.worked) {
				p.worked = x.sent
			}
		} else {
			x.late = x.awaiting
		}
		x.good++
		if !x.dark {
			x.misses = 0
		} else if x.good >= x.need {
			x.dark, x.misses, x.since, x.sure, changed = false, 0, now, time.Time{}, true
		}
		return changed
	}
	return false
}

// darkPath is a node whose data path is dead.
type darkPath struct {
	id, name string
	addr     netip.Addr
	since    time.Time
	sure     time.Time // see pathPeer
	first    time.Time // see pathPeer
	answered bool
	number   int
}

// unsure reports whether the loss may still be a short one, as between overloaded machines.
func (d darkPath) unsure() bool { return d.sure.IsZero() }

// dark lists them, by ID, and tells how many nodes are probed.
func (p *paths) dark() (out []darkPath, probed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, x := range p.peers {
		if x.dark {
			out = append(out, darkPath{id, x.name, x.addr, x.since, x.sure, x.first, x.answered, x.number})
		}
	}
	slices.SortFunc(out, func(a, b darkPath) int { return strings.Compare(a.id, b.id) })
	return out, len(p.peers)
}

// works tells whether a node is probed and answers.
func (p *paths) works(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.peers[id]
	return x != nil && !x.dark && x.good > 0
}

// darken marks the peers of a View whose data path is dead.
func (p *paths) darken(v *spec.View) {
	dark, _ := p.dark()
	for _, d := range dark {
		for i := range v.Peers {
			if v.Peers[i].ID == d.id {
				v.Peers[i].Dark = true
			}
		}
	}
}
