package gossip

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// A share is the part of a node's record that one partner needs: the endpoints on the networks
// that both have. The node signs it for that partner, and repeats it until the partner's status
// confirms it. Nobody passes shares on.

// shareAnew has a partner get its whole share, under a sequence that it can't have yet. Under mu.
func (g *Gossip) shareAnew(p *partner) {
	self := g.recs[g.cfg.NodeID]
	if self.seq == 0 {
		return
	}
	self.seq++
	g.owe(p, self.seq, self.left)
	p.base, p.held = self.seq, 0
}

// owe notes that a partner needs this node's record up to a sequence. Unless that is urgent, it
// waits until the partner has confirmed the last share: a busy partner gets fewer, larger ones.
// Under mu.
func (g *Gossip) owe(p *partner, seq uint64, urgent bool) {
	if p.seq = seq; urgent || p.held >= p.sent {
		p.due = true
		poke(g.sharing)
	}
}

// shareChange has the partners told whom a change of this node's record concerns. Under mu.
func (g *Gossip) shareChange(d *delta) {
	networks, urgent := map[string]bool{}, false
	for _, c := range d.changes {
		networks[c.ep.Network] = true
		urgent = urgent || c.gone || c.ep.State == spec.EndpointDraining
	}
	for _, p := range g.partners {
		switch {
		case d.full || d.left:
			g.shareAnew(p)
		case slices.ContainsFunc(p.networks, func(n string) bool { return networks[n] }):
			g.owe(p, d.seq, urgent)
		}
	}
}

// shareOf returns what takes a partner from what it holds to its current share, not signed yet.
// Under mu.
func (g *Gossip) shareOf(id string, p *partner) *delta {
	self := g.recs[g.cfg.NodeID]
	d := &delta{node: self.node, epoch: self.epoch, seq: p.seq, left: self.left, full: p.held < max(p.base, self.horizon),
		cover: cover{to: id, path: g.meta.path, networks: p.networks}.encode()}
	if !d.full {
		d.prev = p.held
	}
	var live []stamp
	for _, e := range self.entries {
		if !p.shares(e.ep.Network) {
			continue
		}
		if !e.gone {
			live = append(live, stamp{e.seq, e.sum})
		}
		if e.seq > d.prev && (!d.full || !e.gone) {
			d.changes = append(d.changes, e.change)
		}
	}
	d.state = stateOf(live)
	p.hash = short(d.state)
	return d
}

// shareLoop sends the shares that are due. Changes that come meanwhile go out together.
func (g *Gossip) shareLoop(ctx context.Context) {
	for {
		g.mu.Lock()
		var due []string
		for id, p := range g.partners {
			if p.due {
				due = append(due, id)
			}
		}
		g.mu.Unlock()
		for _, id := range due {
			g.sendShare(id)
		}
		select {
		case <-ctx.Done():
			return
		case <-g.sharing:
		}
		sleep.Behind(ctx, g.tune.PingInterval)
	}
}

func (g *Gossip) sendShare(id string) {
	g.mu.Lock()
	p, m := g.partners[id], g.members[id]
	if p == nil || m == nil {
		g.mu.Unlock()
		return
	}
	// A large share needs one of a few connections, which a silent node would block.
	listens := m.life.Listed() && !m.life.Silent() && p.heard != nil || p.invited
	p.due, p.invited = false, false
	p.retry = backoff{}
	p.retry.next(time.Now(), g.detector.ringRound(), g.tune.RejoinMax)
	if p.held >= p.seq || !m.life.Reachable() && !listens {
		g.mu.Unlock()
		return
	}
	d, addr := g.shareOf(id, p), m.addr
	p.sent, p.sentAt = p.seq, time.Now()
	g.mu.Unlock()
	var err error
	if d.sig, err = sign(g.signer(), g.recordText(d)); err != nil {
		g.log.Error("can't sign this node's endpoints, so other nodes ignore them", "error", err)
		return
	}
	msg := (&message{header: g.header(msgShare), deltas: []*delta{d}}).encode()
	if listens || len(msg) <= g.maxUDP {
		g.send(id, addr, msg)
	} else {
		g.sendAll(g.knock(id, p))
	}
}

// knock returns a ping for a new partner, whose answer invites a large share. The partner's tasks
// would otherwise wait for the next round.
func (g *Gossip) knock(id string, p *partner) []outgoing {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.partners[id] != p || g.members[id] == nil || p.asked {
		return nil
	}
	p.asked, p.askedAt = true, time.Now()
	return []outgoing{g.pingOf(id, p)}
}

func (g *Gossip) onShare(msg *message) {
	d := msg.deltas[0]
	c, err := decodeCover(d.cover)
	if err != nil || d.node != msg.from || c.to != g.cfg.NodeID {
		g.stats.malformed.Add(1)
		return
	}
	if g.judge(d) != valid {
		return
	}
	g.mu.Lock()
	reply := g.takeShare(d, c)
	g.mu.Unlock()
	g.sendAll(reply)
}

// takeShare applies a share whose signature is valid. Under mu.
func (g *Gossip) takeShare(d *delta, c cover) (reply []outgoing) {
	p, m := g.partners[d.node], g.members[d.node]
	if p == nil || m == nil {
		return nil
	}
	restarted := g.recs[d.node] == nil || g.recs[d.node].epoch != d.epoch
	out, _ := g.accept(d, time.Now(), false)
	r := g.recs[d.node]
	if r == nil {
		return nil
	}
	r.parked = nil // the next share starts from what the status says
	// Recall may have brought the same share from the disk.
	same := r.epoch == d.epoch && r.seq == d.seq && r.state == d.state
	if out == applied || same && p.heard == nil {
		g.stats.deltas.Add(1)
		if restarted || p.heard == nil {
			p.unapplied, p.done = nil, 0
		}
		first := p.heard == nil
		p.heard, m.path = c.networks, c.path
		p.unapplied = append(p.unapplied[:min(len(p.unapplied), parkedMax)], arrival{d.seq, g.bump()})
		g.progressed()
		if first && p.held < p.sent {
			// It may have learned of this node just now, and dropped what came before.
			p.asked, p.askedAt = true, time.Now()
			return []outgoing{g.pingOf(d.node, p)}
		}
		if m.life.Listed() {
			return nil // Applied sends the status
		}
	}
	s := g.statusFor(d.node, p)
	s.ask = !m.life.Listed()
	switch {
	case out == broken:
		s.held = digestItem{}
	case out == stale && !same:
		// Perhaps it has lost its disk, and doesn't know what it signed before.
		s.proof = &delta{node: r.node, epoch: r.epoch, seq: r.seq, full: true, left: r.left, state: r.state, sig: r.sig, cover: r.cover}
	}
	return []outgoing{g.statusTo(d.node, s)}
}

// statusFor returns how far this node and a partner are with each other's shares. Under mu.
func (g *Gossip) statusFor(id string, p *partner) status {
	s := status{epoch: g.recs[g.cfg.NodeID].epoch, seq: p.seq}
	if r := g.recs[id]; r != nil && p.heard != nil && !r.outdated {
		s.held, s.applied = digestItem{epoch: r.epoch, seq: r.seq, hash: short(r.state)}, p.done
	}
	return s
}

// outgoing is a message that is sent after unlocking mu.
type outgoing struct {
	to  peerAddr
	msg []byte
}

// statusTo addresses a status to a partner. Under mu.
func (g *Gossip) statusTo(id string, s status) outgoing {
	return outgoing{peerAddr{id, g.members[id].addr}, (&message{header: g.header(msgStatus), status: s}).encode()}
}

func (g *Gossip) sendAll(out []outgoing) {
	for _, o := range out {
		g.send(o.to.id, o.to.addr, o.msg)
	}
}

func (g *Gossip) onStatus(msg *message) {
	s := msg.status
	proven := s.proof != nil && s.proof.node == g.cfg.NodeID && g.judge(s.proof) == valid
	var reply []outgoing
	g.mu.Lock()
	if p, m := g.partners[msg.from], g.members[msg.from]; p != nil && m != nil {
		if proven {
			g.outgrowShare(p, s.proof)
		}
		g.takeStatus(p, m, s)
		if s.answer {
			g.answered(msg.from, p, m, s)
		}
		if s.ask {
			a := g.statusFor(msg.from, p)
			a.answer, a.ask = true, !m.life.Listed() && !s.answer
			reply = append(reply, g.statusTo(msg.from, a))
		}
	}
	g.mu.Unlock()
	g.sendAll(reply)
}

// takeStatus notes what a partner has of this node's share. Under mu.
func (g *Gossip) takeStatus(p *partner, m *member, s status) {
	had := p.held
	p.held, p.applied = s.held.seq, min(s.applied, s.held.seq)
	if s.held.epoch != g.recs[g.cfg.NodeID].epoch || p.held > p.seq || p.held == p.sent && s.held.hash != p.hash {
		p.held, p.applied = 0, 0
	}
	// A share is repeated if the answer to a later ping lacks it. The status that a rejected share
	// causes is no such answer, so two nodes that disagree don't keep each other busy.
	lost := s.answer && p.asked && !p.askedAt.Before(p.sentAt) || s.ask && !m.life.Listed() && s.proof == nil
	if p.held < p.seq && (lost || p.held < had || p.held >= p.sent) {
		p.due, p.invited = true, true
		poke(g.sharing)
	}
	g.progressed()
}

// outgrowShare moves past what a former process of this node signed for a partner. Under mu.
func (g *Gossip) outgrowShare(p *partner, proof *delta) {
	switch self := g.recs[g.cfg.NodeID]; {
	case self.newer(proof.epoch, proof.seq):
		if d := g.checkSelf(proof); d != nil {
			g.shareChange(d)
		}
	case proof.epoch == self.epoch && (proof.seq > p.seq || proof.seq == p.seq && p.sent == p.seq && short(proof.state) != p.hash):
		g.shareAnew(p)
	}
}

// confirmShares returns the statuses for partners whose shares the consumer has just applied.
// Under mu.
func (g *Gossip) confirmShares() (out []outgoing) {
	for id, p := range g.partners {
		n := 0
		for n < len(p.unapplied) && p.unapplied[n].rev <= g.applied {
			p.done = p.unapplied[n].seq
			n++
		}
		if n > 0 {
			p.unapplied = p.unapplied[n:]
			out = append(out, g.statusTo(id, g.statusFor(id, p)))
		}
	}
	return out
}
