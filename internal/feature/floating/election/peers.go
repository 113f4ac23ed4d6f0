package election

import (
	"cmp"
	"maps"
	"time"
)

// peer is another node that has spoken lately.
type peer struct {
	candidate
	heard    time.Time
	onLink   time.Time // when it was last heard on the address's link
	linkOnly time.Time // since when it has been heard nowhere else
	replicas time.Time // since when it has had a replica
	skipped  time.Time // until then it isn't named as the successor
}

func (p *peer) lively(now time.Time) bool { return now.Sub(p.heard) < lively }

// foreign is a machine other than the holder's that answers for the address.
type foreign struct {
	mac, node   string
	first, last time.Time
	announced   time.Time // when it first announced the address
}

// Hear takes another node's Status. onLink tells that it came over the address's link.
func (e *Election) Hear(now time.Time, node string, s Status, onLink bool) {
	if node == e.self.id {
		return
	}
	p := e.peers[node]
	if p == nil {
		p = &peer{candidate: candidate{id: node, lot: lot(e.cfg.Seed, node)}}
		e.peers[node] = p
		e.greet = true
		// It may have announced the address while it was away. To a new agent all nodes are new.
		if e.self.Stage == Holding && now.Sub(e.began) > gone {
			e.announceAgain()
		}
	}
	p.Status, p.heard, e.heard, e.proofs[node] = s, now, now, now
	since(&p.replicas, now, s.Replicas > 0)
	e.hearFormer(now, node, s.Former)
	since(&p.linkOnly, now, onLink)
	if onLink {
		p.onLink = now
		e.Traffic()
	}
	e.term, e.self.Moves = max(e.term, s.Term), max(e.self.Moves, s.Moves)
	if e.unsettled && s.Stage == Holding && !e.self.Stage.claims() {
		// The holder may have missed this node's claim. A higher term has it announce again.
		e.term, e.unsettled = max(e.term, s.Term+1), false
	}
	if s.Doubts {
		e.alarm = now.Add(vouch)
	}
	if s.Stage.claims() && (onLink || e.cfg.Mode != Link) {
		e.signOfLife(now)
	}
	if e.foreign.node == node && s.Stage != Standby {
		e.foreign = foreign{}
	}
}

// Answer takes a packet in which another machine says on the link that it has the address. node is the ID of the node
// with that MAC address, if one is known. announces tells that nobody asked for the packet.
func (e *Election) Answer(now time.Time, mac, node string, announces bool) {
	if e.Traffic(); announces {
		e.Present(now, node)
	}
	if node != "" && now.Sub(cmp.Or(e.proofs[node], e.began)) > max(proofTime, e.in.Patience) {
		return
	}
	e.signOfLife(now)
	p := e.peers[node]
	if node != "" && (node == e.holder || p != nil && p.Stage != Standby) {
		return
	}
	f := &e.foreign
	if f.mac != mac || f.node != node {
		*f = foreign{mac: mac, node: node, first: now}
	}
	f.last = now
	if !e.self.Stage.claims() {
		return
	}
	e.defend(now, node != "")
	// A node that announces has an agent. If its messages arrive by no way, its term is unknown, and the IDs decide.
	if announces && since(&f.announced, now, node != "" && p == nil) > foreignTime && node > e.self.id {
		e.release(now, false)
		e.holder, e.holderSeen, e.foreign = node, now, foreign{}
	}
}

// Present notes that a node's machine has answered a probe, or has sent a frame that no switch makes up.
func (e *Election) Present(now time.Time, node string) {
	if e.proofs[node] = now; node == e.holder && e.cfg.Mode != Link {
		e.signOfLife(now)
	}
}

// Doubted reports whether a node's machine should be probed, because its answers on the link prove nothing.
func (e *Election) Doubted(now time.Time, node string) bool {
	return node != "" && now.Sub(e.proofs[node]) > checkEvery/4
}

// Foreign returns the MAC address of a machine that has the address and isn't its holder, or "". node is the
// machine's ID if it is a node.
func (e *Election) Foreign() (mac, node string) {
	if e.foreign.last.Sub(e.foreign.first) < foreignTime {
		return "", ""
	}
	return e.foreign.mac, e.foreign.node
}

// forget drops the nodes that have become silent.
func (e *Election) forget(now time.Time) {
	if now.Sub(e.foreign.last) > 2*checkEvery+pulse {
		e.foreign = foreign{}
	}
	if len(e.proofs) > 2*speakers+len(e.peers) {
		maps.DeleteFunc(e.proofs, func(_ string, at time.Time) bool { return now.Sub(at) > Lease })
	}
	maps.DeleteFunc(e.formers, func(_ string, f formerHolder) bool { return now.Sub(f.heard) > Lease })
	for id, p := range e.peers {
		if now.Sub(p.heard) < gone {
			continue
		}
		delete(e.peers, id)
		// The node may be cut off, and may have taken the address.
		if e.self.Stage == Holding && e.hears(now, gone/2) {
			e.self.Term = e.nextTerm(termInCompany)
			e.announceAgain()
		}
	}
}

// hears reports whether any node has spoken within a time.
func (e *Election) hears(now time.Time, within time.Duration) bool {
	for _, p := range e.peers {
		if now.Sub(p.heard) < within {
			return true
		}
	}
	return false
}
