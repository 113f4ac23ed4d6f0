package gossip

import (
	"slices"
	"time"

	"github.com/shoalnet/shoal/gossip/internal/life"
)

// Scope limits a node's gossip to its partners: the nodes that it shares a network with. The
// managers give every node of a large cluster a Scope. See "Large clusters" in the package's
// documentation.
type Scope struct {
	// Networks are those that this node has.
	Networks []Network
	// Down are the partners that the managers haven't heard from, by ID.
	Down map[string]bool
}

// Network tells which nodes have a network.
type Network struct {
	ID string
	// Hosts are the IDs of the nodes that have tasks on the network, sorted.
	Hosts []string
	// Everywhere: all other nodes have the network, too, because it has a published port.
	// They are partners of the Hosts, but not of each other.
	Everywhere bool
}

func (n Network) hostedBy(node string) bool {
	_, ok := slices.BinarySearch(n.Hosts, node)
	return ok
}

// shared returns the IDs of the networks that a node shares with each of its partners, sorted.
func (d *directory) shared(self string) map[string][]string {
	out := map[string][]string{}
	for _, n := range d.scope.Networks {
		if n.Everywhere && n.hostedBy(self) {
			for id := range d.nodes {
				out[id] = append(out[id], n.ID)
			}
			continue
		}
		for _, id := range n.Hosts {
			if _, ok := d.nodes[id]; ok {
				out[id] = append(out[id], n.ID)
			}
		}
	}
	delete(out, self)
	for _, networks := range out {
		slices.Sort(networks)
	}
	return out
}

// partner is the state of the exchange with one node. Its liveness is in Gossip.members, its
// endpoints are in Gossip.recs.
type partner struct {
	networks []string // that both have, sorted
	since    time.Time
	down     bool // as the managers said last

	// What it is told. All numbers are sequences of this node's record.
	seq           uint64 // that it must have; 0: this node has said nothing yet
	base          uint64 // if it has less, it needs the whole share
	hash          uint64 // of the last share
	held, applied uint64 // as it said last
	due           bool   // send the share now
	sent          uint64 // of the last share
	sentAt        time.Time
	invited       bool // it has just spoken, whatever its liveness is
	retry         backoff

	// What it tells. All numbers are sequences of its record.
	heard     []string  // networks of its last share; nil: none came yet
	unapplied []arrival // shares that the consumer hasn't applied yet, oldest first
	done      uint64    // of the newest share that the consumer has applied

	asked   bool      // a ping waits for its answer
	askedAt time.Time // of the first such ping
	recall  backoff
}

// arrival is a share and the first Snapshot that has it.
type arrival struct{ seq, rev uint64 }

// backoff is when to try again.
type backoff struct {
	at    time.Time
	delay time.Duration
}

func (b *backoff) next(now time.Time, first, most time.Duration) {
	b.delay = min(max(2*b.delay, first), max(first, most))
	b.at = now.Add(jitter(b.delay))
}

func (p *partner) sharesAny(networks []string) bool {
	return slices.ContainsFunc(networks, p.shares)
}

func (p *partner) shares(network string) bool {
	_, ok := slices.BinarySearch(p.networks, network)
	return ok
}

// scoped reports whether this node has a Scope. Under mu.
func (g *Gossip) scoped() bool { return g.partners != nil }

// setScope follows the Scope of a new directory. Members and records stay when a cluster becomes
// large or small, so no endpoint is missing meanwhile. It returns what to publish. Under mu.
func (g *Gossip) setScope(d *directory) *delta {
	defer g.progressed()
	if g.scoped() != (d.scope != nil) {
		g.log.Info("gossip changes its reach", "only_nodes_that_share_a_network", d.scope != nil)
		poke(g.rescoped)
		for _, b := range g.acks {
			poke(b.wake)
		}
	}
	switch {
	case d.scope != nil:
		g.setPartners(d)
	case g.scoped():
		return g.dropPartners()
	}
	return nil
}

// setPartners is setScope with a Scope.
func (g *Gossip) setPartners(d *directory) {
	if g.partners == nil {
		g.partners = map[string]*partner{}
	}
	now, shared := time.Now(), d.shared(g.cfg.NodeID)
	for id := range g.partners {
		if shared[id] == nil {
			delete(g.partners, id)
		}
	}
	for id := range g.members {
		if shared[id] == nil {
			delete(g.members, id)
			delete(g.recs, id)
		}
	}
	for id, networks := range shared {
		down := d.scope.Down[id]
		p, m := g.partners[id], g.members[id]
		if m == nil {
			var events []life.Event
			if !down {
				events = append(events, life.Join)
			}
			m = newMember(d.nodes[id].at(), now, events...)
			g.members[id] = m
		}
		if p == nil {
			p = &partner{since: now, down: down}
			g.partners[id], m.doubted = p, false // the ring decides anew whom to ping
		}
		m.addr = d.nodes[id].at()
		g.detector.tell(id, m, life.EnterRing)
		if p.down != down {
			p.down, p.recall = down, backoff{}
			g.detector.doubt(id)
			if down {
				g.detector.tell(id, m, life.Hint)
			}
		}
		if !slices.Equal(p.networks, networks) {
			p.networks = networks
			g.shareAnew(p)
		}
	}
	poke(g.sharing)
}

// dropPartners is setScope for a cluster that is no longer large.
func (g *Gossip) dropPartners() *delta {
	g.partners = nil
	for id, m := range g.members {
		g.detector.tell(id, m, life.LeaveRing)
	}
	for _, r := range g.recs {
		r.outdated = r.outdated || r.cover != nil
	}
	for _, p := range g.peers {
		p.due()
	}
	self := g.recs[g.cfg.NodeID]
	if self.seq == 0 {
		return nil
	}
	// Nobody has the changes that lead here, so all need the whole record.
	self.seq++
	self.horizon = self.seq
	d := self.since(0, 0, true)
	g.signRecord(d)
	return d
}
