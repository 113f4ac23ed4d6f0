package gossip

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/gossip/internal/life"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// This file gives events to the members' verdicts (package life), and carries out what follows. detector.go and watch.go
// only choose whom to ping.

// tell gives an event to a member's verdict, and makes a change known. It starts the looks that the verdict orders, and
// returns the other orders. Under mu.
func (d *detector) tell(id string, m *member, e life.Event) life.Orders {
	g, now, was, vanished := d.g, time.Now(), m.life.State(), m.life.Vanished()
	var orders life.Orders
	m.life, orders = m.life.Take(e, now, d.limits(id, m, now))
	if orders.Look {
		g.spawn(func(ctx context.Context) { d.lookLoop(ctx, id, m) })
	}
	if m.life.Vanished() != vanished {
		g.bump()
	}
	is := m.life.State()
	if is == was {
		return orders
	}
	if is.Liveness() != was.Liveness() || !m.life.Reachable() {
		g.count()
		g.bump()
	}
	if is.Liveness() != was.Liveness() && (e == life.Answer || e == life.Miss) {
		g.log.Info("node state changed", "node", id, "state", is.Liveness().String(), "was", was.Liveness().String())
	}
	if (is == life.Dead || is == life.Away) && is.Liveness() != was.Liveness() {
		g.log.Warn("node is dead", "node", id, "machine_responds", is == life.Away)
		poke(g.rejoin)
	}
	return orders
}

// doubt has a node pinged: in a ring in the next round, and otherwise until it answers. Under mu.
func (d *detector) doubt(id string) {
	if m := d.g.members[id]; m != nil && !m.doubted {
		m.doubted = true
		poke(d.wake)
	}
}

// missed counts a ping without an answer. Under mu.
func (d *detector) missed(id string, m *member) life.Orders {
	d.g.stats.pingsLost.Add(1)
	return d.tell(id, m, life.Miss)
}

// hints tell of a silent node. They go to the other members for which to is true. Under mu.
func (d *detector) hints(silent string, to func(id string, m *member) bool) (out []outgoing) {
	msg := (&message{header: d.g.header(msgSilent), node: silent}).encode()
	for id, m := range d.g.members {
		if id != silent && to(id, m) {
			out = append(out, outgoing{peerAddr{id, m.addr}, msg})
		}
	}
	return out
}

// onSilent takes a hint. Nobody acts on hearsay, so the node gets a ping.
func (g *Gossip) onSilent(msg *message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.scoped() {
		g.detector.doubt(msg.node)
	} else if p, m := g.partners[msg.node], g.members[msg.node]; p != nil && m != nil && m.life.Listed() && !p.asked {
		g.detector.doubt(msg.node)
		g.detector.tell(msg.node, m, life.Hint)
	}
}

// lookLoop asks whether a silent node's machine is there, for as long as the verdict wants to know.
func (d *detector) lookLoop(ctx context.Context, id string, m *member) {
	g := d.g
	for told := false; ; {
		g.mu.Lock()
		addr, lookTime := m.addr, d.lookTime(m)
		g.mu.Unlock()
		start := time.Now()
		dctx, cancel := context.WithTimeout(ctx, lookTime)
		present := g.cfg.Present(dctx, addr)
		cancel()
		took := time.Since(start)
		g.mu.Lock()
		if ctx.Err() != nil || g.members[id] != m {
			g.mu.Unlock()
			return
		}
		found := life.Unsure
		if present {
			found = life.Seen
		} else if m.addr == addr && took <= lookTime+stalled { // else the lateness is this process's
			found = life.Unseen
		}
		d.tell(id, m, found)
		verdict := m.life
		g.mu.Unlock()
		if present && verdict.State() == life.Orphaned && !told {
			told = true
			g.log.Warn("a node's agent stopped but its machine responds; treating it as suspect", "node", id)
		}
		wait := g.tune.LookInterval
		if verdict.Settled() {
			wait *= awayRest // nothing but routes depends on it
		}
		if !verdict.Looking() || !sleep.For(ctx, wait-took) {
			return
		}
	}
}
