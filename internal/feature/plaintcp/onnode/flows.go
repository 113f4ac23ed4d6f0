package onnode

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/spec"
)

// flow is an outer connection, or an attempt to open one.
type flow struct {
	plaintcp.Flow // its first inner connection
	peer          spec.Peer
	pair          *pair
	self          int  // this node's number
	dialed        bool // by this node
	ctx           context.Context
	cancel        context.CancelCauseFunc

	// Part.mu guards these.
	confirmed time.Time // zero: not yet
	bytes     uint64
	spare     bool // see plaintcp.Status
	outside   bool // its present inner connection goes on beyond the nodes
}

// After a failure, a node opens no outer connection to the other one for firstPause. That doubles up to lastPause,
// until a connection has lasted for provenAfter, or has ended well.
const (
	firstPause  = 500 * time.Millisecond
	lastPause   = 30 * time.Second
	provenAfter = 10 * time.Second
)

// pair is what this node knows of the path to another. Part.mu guards it.
type pair struct {
	pause   time.Duration // 0: nothing has failed lately
	next    time.Time     // of the next attempt
	failure failure       // the last; "": a connection was confirmed since
	worked  bool          // a connection was confirmed at some time
	watch   *watch
	// outside has the losses of inner connections that go on beyond the nodes. These may not be the path's, so they only
	// keep such connections back.
	outside *pair
}

func (r *pair) fail(kind failure, now time.Time) {
	if r.failure = kind; r.pause == 0 || now.After(r.next) { // else several connections have failed together
		r.pause = min(max(2*r.pause, firstPause), lastPause)
		r.next = now.Add(r.pause)
	}
}

// prove notes a connection that has worked.
func (r *pair) prove(now time.Time) {
	if now.After(r.next) {
		r.pause = 0
	}
}

// budget limits the outer connections that are opened for inner ones which end a moment later. One that carries
// worthBytes costs nothing.
type budget struct {
	spent float64
	at    time.Time
}

const (
	budgetSize = 256
	budgetRate = 2 // in a second
	// worthBytes is what an outer connection has to carry to save the time of its opening.
	worthBytes = 2 * plaintcp.BusyBytes
)

func (b *budget) take(now time.Time) bool {
	b.spent, b.at = max(b.spent-now.Sub(b.at).Seconds()*budgetRate, 0), now
	if b.spent+1 > budgetSize {
		return false
	}
	b.spent++
	return true
}

// admit returns a new flow if this node should open an outer connection for a busy one now, or nil.
func (p *Part) admit(ctx context.Context, b plaintcp.Busy) *flow {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.view == nil || p.flows[b.Flow] != nil || b.Size < plaintcp.MinSize || b.Size > plaintcp.MaxSize {
		return nil
	}
	i := slices.IndexFunc(p.view.Peers, func(n spec.Peer) bool { return n.Number == b.Node })
	if i < 0 || !p.allows(b.Flow, p.view.Peers[i]) {
		return nil
	}
	if len(p.all) >= plaintcp.MaxConns {
		p.counts.failures[full]++
		return nil
	}
	now, r := time.Now(), p.pairWith(p.view.Peers[i])
	if now.Before(r.next) || now.Before(r.outside.next) && p.isOutside(b.Flow) {
		return nil
	}
	if !b.Again && !p.budget.take(now) {
		return nil
	}
	return p.add(ctx, b.Flow, p.view.Peers[i], true)
}

// isOutside reports whether an end of a connection isn't on its network, like the client of a published port. p.mu is held.
func (p *Part) isOutside(f plaintcp.Flow) bool {
	n, known := p.view.Network(f.Network)
	return known && (!n.Contains(f.Src.Addr()) || !n.Contains(f.Dst.Addr()))
}

// follow notes which inner connection a flow has now. Its first one may then get another outer connection.
func (p *Part) follow(c *flow, s plaintcp.Status) {
	if !s.Src.IsValid() { // the hub is gone
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := plaintcp.Flow{Network: c.Network, Node: c.Node, Src: s.Src, Dst: s.Dst}
	if p.flows[c.Flow] == c && (now != c.Flow || s.Spare) {
		delete(p.flows, c.Flow)
	}
	c.spare, c.outside = s.Spare, p.isOutside(now)
}

// pairWith returns what is known of the path to a node. p.mu is held.
func (p *Part) pairWith(n spec.Peer) *pair {
	if p.pairs[n.ID] == nil {
		p.pairs[n.ID] = &pair{outside: &pair{}}
	}
	return p.pairs[n.ID]
}

// add begins a flow, and ends an earlier one of the same inner connection. p.mu is held.
func (p *Part) add(ctx context.Context, f plaintcp.Flow, with spec.Peer, dialed bool) *flow {
	if earlier := p.flows[f]; earlier != nil {
		earlier.cancel(nil)
	}
	self, _ := p.view.Peer(p.view.Self)
	c := &flow{Flow: f, peer: with, pair: p.pairWith(with), self: self.Number, dialed: dialed}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	p.flows[f], p.all[c] = c, true
	return c
}

// end forgets a flow. err is why it has failed, or nil.
func (p *Part) end(c *flow, err error) {
	if c.ctx.Err() != nil { // then err only follows from that
		if err = context.Cause(c.ctx); err == context.Canceled {
			err = nil
		}
	}
	c.cancel(nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, c)
	if p.flows[c.Flow] == c {
		delete(p.flows, c.Flow)
	}
	if c.bytes >= worthBytes && (err == nil || time.Since(c.confirmed) > provenAfter) {
		c.pair.prove(time.Now())
		if c.outside {
			c.pair.outside.prove(time.Now())
		}
	}
	if err == nil || failureOf(err) == crossed {
		return
	}
	kind := failureOf(err)
	p.counts.failures[kind]++
	if kind == lossy && c.outside {
		c.pair.outside.fail(kind, time.Now())
		return
	}
	if kind != c.pair.failure || kind == local {
		p.cfg.Log.Info("a busy connection uses VXLAN instead of plain TCP", "peer", c.peer.Name, "reason", err)
	}
	c.pair.fail(kind, time.Now())
	if kind != lossy && kind != dropped {
		return
	}
	for other := range p.all { // each of these would stall one more connection
		if other.pair == c.pair && other.spare {
			other.cancel(nil)
		}
	}
}
