package gossip

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalnet/shoal/gossip/internal/life"
	"github.com/shoalnet/shoal/internal/base/delay"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/model/distance"
)

// member is another node as far as memberlist and our pings tell.
type member struct {
	addr netip.AddrPort
	path path // as it last said

	life life.Verdict // only detector.tell changes it

	doubted bool   // see detector.doubt
	pings   []ping // since the last answer
	pinged  time.Time
	stalls  delay.Gauge    // how late its answers come, whichever end or line causes that
	gauge   distance.Gauge // only where the mesh is between the two nodes
}

// newMember returns a member after some events that order nothing. The caller makes it known.
func newMember(addr netip.AddrPort, now time.Time, events ...life.Event) *member {
	m := &member{addr: addr, life: life.New(now)}
	for _, e := range events {
		m.life, _ = m.life.Take(e, now, life.Limits{})
	}
	return m
}

// assignment returns the event that tells whether the managers' directory has a node.
func assignment(assigned bool) life.Event {
	if assigned {
		return life.Assign
	}
	return life.Remove
}

// count refreshes the number of nodes for the queues. Under mu.
func (g *Gossip) count() {
	n := int64(1)
	for _, m := range g.members {
		if m.life.Reachable() {
			n++
		}
	}
	g.nodes.Store(n)
	g.progressed() // nobody waits for the dead
}

// delegate is what memberlist calls. Events come under its node lock.
type delegate struct{ g *Gossip }

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(limit int) []byte {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	if len(d.g.metaRaw) > limit { // some 110 bytes, of 512
		return nil
	}
	return d.g.metaRaw
}

// NotifyMsg implements memberlist.Delegate.
func (d *delegate) NotifyMsg(b []byte) {
	if d.g.running() != nil {
		d.g.receive(b)
	}
}

// GetBroadcasts implements memberlist.Delegate: own rumours first.
func (d *delegate) GetBroadcasts(overhead, limit int) [][]byte {
	out := d.g.own.GetBroadcasts(overhead, limit)
	for _, m := range out {
		limit -= overhead + len(m)
	}
	if limit > overhead {
		out = append(out, d.g.relay.GetBroadcasts(overhead, limit)...)
	}
	d.g.stats.rumours.Add(uint64(len(out)))
	return out
}

// LocalState implements memberlist.Delegate.
func (d *delegate) LocalState(bool) []byte {
	d.g.mu.Lock()
	m := message{header: d.g.header(msgState), digest: d.g.digest()}
	d.g.mu.Unlock()
	return m.encode()
}

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState(b []byte, _ bool) {
	if d.g.running() != nil {
		d.g.receive(b)
	}
}

// NotifyJoin implements memberlist.EventDelegate: a new member, or one that
// was dead or had left.
func (d *delegate) NotifyJoin(n *memberlist.Node) { d.g.memberUp(n, true) }

// NotifyUpdate implements memberlist.EventDelegate: other metadata.
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.g.memberUp(n, false) }

// NotifyLeave implements memberlist.EventDelegate: dead, or left; it does not
// tell which.
func (d *delegate) NotifyLeave(n *memberlist.Node) { d.g.memberDown(n.Name) }

func (g *Gossip) memberUp(n *memberlist.Node, join bool) {
	if n.Name == g.cfg.NodeID || g.running() == nil {
		return
	}
	ip, ok := netip.AddrFromSlice(n.Addr)
	if !ok || len(n.Name) > maxID {
		g.stats.malformed.Add(1)
		return
	}
	addr := netip.AddrPortFrom(ip.Unmap(), n.Port)
	said := g.wall.said(n.Name, n.Meta)
	g.spreader.stir()
	g.mu.Lock()
	if g.scoped() {
		g.mu.Unlock()
		return
	}
	m := g.members[n.Name]
	if m == nil {
		m = newMember(addr, time.Now())
		g.members[n.Name] = m
	}
	d, assigned, listed := g.detector, g.assigned(n.Name), m.life.Listed()
	if m.addr != addr {
		d.tell(n.Name, m, life.Move)
	}
	m.addr, m.path = addr, said
	d.tell(n.Name, m, assignment(assigned))
	if join {
		d.tell(n.Name, m, life.Join)
		for i := range m.pings {
			m.pings[i].missed = true // their silence is over
		}
		d.doubt(n.Name)
		if r := g.recs[n.Name]; r != nil && r.left && !listed {
			r.leftAt = time.Time{}
		}
	} else {
		d.tell(n.Name, m, life.Update)
	}
	if _, banned := g.banned[n.Name]; banned {
		d.tell(n.Name, m, life.Forget)
	}
	if assigned {
		g.addPeer(addr, n.Name)
	}
	g.bump() // its address or path may be new
	greet := join && len(g.members) <= g.tune.DirectPeers
	g.mu.Unlock()
	if join {
		g.log.Info("node joined", "node", n.Name, "addr", addr)
	}
	if greet {
		id := n.Name
		g.spawn(func(context.Context) { g.greet(id, addr) })
	}
}

// greet tells a new member how far this node's record is. Who joins fetches all
// records from the one it joins by; the others would hear of the newcomer's, if
// it spoke before it joined, only from a digest.
func (g *Gossip) greet(id string, addr netip.AddrPort) {
	g.mu.Lock()
	mine := g.recs[g.cfg.NodeID].digest()
	g.mu.Unlock()
	if mine.seq > 0 {
		m := message{header: g.header(msgHave), digest: []digestItem{mine}}
		g.packet(id, addr, m.encode())
	}
}

func (g *Gossip) memberDown(id string) {
	if id == g.cfg.NodeID || g.running() == nil {
		return
	}
	g.spreader.stir()
	g.mu.Lock()
	m := g.members[id]
	if m == nil || g.scoped() {
		g.mu.Unlock()
		return
	}
	g.detector.doubt(id)
	g.detector.tell(id, m, life.Condemn)
	if m.life.Dismissed() {
		delete(g.members, id)
	}
	if p := g.peers[m.addr]; p != nil {
		p.due()
	}
	overruled := m.life.State().Overruled() && !g.Distances().meshed(m)
	g.bump()
	g.mu.Unlock()
	if overruled {
		g.stats.held.Add(1)
		g.log.Warn("node was declared dead but still answers our pings; treating it as suspect", "node", id)
	}
	poke(g.rejoin)
}

// janitorLoop drops what has become old.
func (g *Gossip) janitorLoop(ctx context.Context) {
	var told time.Time
	for sleep.Beat(ctx, time.Second) {
		g.mu.Lock()
		g.tidy(time.Now())
		dirty := g.dirty || g.epochDue
		g.mu.Unlock()
		if dirty {
			poke(g.saving)
		}
		if now := time.Now(); now.Sub(told) >= tellEvery && g.wall.tell() {
			told = now
		}
	}
}

// tidy does the janitor's work. Under mu.
func (g *Gossip) tidy(now time.Time) {
	changed := false
	for id, m := range g.members {
		switch {
		case g.scoped(): // the managers say who the partners are
		case m.life.Left() && now.Sub(m.life.Since()) > leftKept,
			!m.life.Reachable() && !m.life.Listed() && now.Sub(m.life.Since()) > g.tune.ForgetAfter:
			delete(g.members, id)
			delete(g.recs, id)
			changed = true
		}
	}
	for id, r := range g.recs {
		if id != g.cfg.NodeID && g.members[id] == nil && now.Sub(r.touched) > strangerAge {
			delete(g.recs, id)
			continue
		}
		r.prune(now, g.tune.TombstoneMax, g.tune.TombstoneAge)
	}
	for id, b := range g.banned {
		if now.Sub(b.at) > g.tune.ForgetAfter {
			delete(g.banned, id)
		}
	}
	for id, end := range g.digests {
		if now.After(end) {
			delete(g.digests, id)
		}
	}
	for k, w := range g.waiters {
		if now.After(w.end) {
			delete(g.waiters, k)
		}
	}
	if changed {
		g.bump()
	}
}

// ---- the durable peer list ----

// peer is an address that is or was a node's.
type peer struct {
	node   string // its ID, once known
	next   time.Time
	delay  time.Duration
	trying bool
}

// due makes the next attempt soon.
func (p *peer) due() { p.next, p.delay = time.Time{}, 0 }

// addPeer adds an address, or notes whose it is. Under mu.
func (g *Gossip) addPeer(a netip.AddrPort, node string) {
	a = netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
	if !a.IsValid() || a.Port() == 0 || a.Addr().IsUnspecified() || a == g.addr {
		return
	}
	p := g.peers[a]
	if p == nil {
		p = &peer{}
		g.peers[a] = p
		g.dirty = true
	}
	if node == "" || p.node == node {
		return
	}
	p.node = node
	g.dirty = true
	for b, q := range g.peers { // it has moved
		if b != a && q.node == node {
			delete(g.peers, b)
		}
	}
}

// saveLoop calls savePeers when it is woken. Only this loop and keepLoop wait for the disk, so a node whose disk stalls
// still answers, and sends its endpoints.
func (g *Gossip) saveLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.saving:
			g.savePeers()
		}
	}
}

// savePeers keeps the peer list, and the epoch where that is due. The janitor
// asks again while the disk takes neither.
func (g *Gossip) savePeers() {
	g.saveMu.Lock()
	defer g.saveMu.Unlock()
	g.mu.Lock()
	peers, epoch := g.dirty, uint64(0)
	if g.epochDue {
		epoch = g.recs[g.cfg.NodeID].epoch
	}
	if !peers && epoch == 0 {
		g.mu.Unlock()
		return
	}
	g.dirty, g.epochDue = false, false
	list := make([]peerRecord, 0, len(g.peers))
	for a, p := range g.peers {
		list = append(list, peerRecord{Addr: a, Node: p.node})
	}
	g.mu.Unlock()
	var epochErr, peersErr error
	if epoch != 0 {
		epochErr = storeEpoch(g.folder, epoch)
	}
	if peers {
		slices.SortFunc(list, func(a, b peerRecord) int { return a.Addr.Compare(b.Addr) })
		peersErr = savePeers(g.folder, list)
	}
	err := errors.Join(epochErr, peersErr)
	g.noteDisk(err)
	if err != nil {
		g.mu.Lock()
		g.dirty = g.dirty || peersErr != nil
		g.epochDue = g.epochDue || epochErr != nil
		g.mu.Unlock()
	}
}

// noteDisk keeps what the disk last refused, and says so once.
func (g *Gossip) noteDisk(err error) {
	var p *error
	if err != nil {
		p = &err
	}
	switch was := g.diskErr.Swap(p); {
	case p != nil && was == nil:
		g.log.Warn("can't save gossip state; retrying", "error", err)
	case p == nil && was != nil:
		g.log.Info("gossip state saved again")
	}
}

// DiskErr is why the boot epoch or the peer list can't be kept now; nil when they
// are.
func (g *Gossip) DiskErr() error {
	if p := g.diskErr.Load(); p != nil {
		return *p
	}
	return nil
}

// rejoinParallel bounds attempts at a time.
const rejoinParallel = 8

// rejoinLoop tries the addresses that no living member has.
func (g *Gossip) rejoinLoop(ctx context.Context) {
	for {
		now := time.Now()
		due, lost := g.rejoinRound(now)
		for _, a := range due {
			if !g.spawn(func(context.Context) { g.tryJoin(a) }) {
				return
			}
		}
		pause := sleep.UntilBeat(g.tune.RejoinInterval)
		if lost > 0 {
			pause = g.tune.RejoinInterval / 4
		}
		t := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case <-t.C:
		case <-g.rejoin:
			t.Stop()
		}
	}
}

func (g *Gossip) rejoinRound(now time.Time) (due []netip.AddrPort, lost int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	// Before the managers have said who the nodes are, nothing that a peer says is
	// believed.
	if g.left || g.dir.Load() == nil {
		return nil, len(g.peers)
	}
	alive := make(map[netip.AddrPort]bool, len(g.members))
	for _, m := range g.members {
		if m.life.Listed() && !m.life.Left() {
			alive[m.addr] = true
		}
	}
	trying := 0
	for a, p := range g.peers {
		if alive[a] {
			continue
		}
		lost++
		if p.trying {
			trying++
		} else if !p.next.After(now) {
			due = append(due, a)
		}
	}
	limit := max(g.tune.RejoinMax, time.Duration(lost)*g.tune.RejoinInterval/3)
	rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	due = due[:min(len(due), max(0, rejoinParallel-trying))]
	for _, a := range due {
		p := g.peers[a]
		p.trying = true
		p.delay = min(max(2*p.delay, g.tune.RejoinInterval), limit)
		p.next = now.Add(jitter(p.delay))
	}
	return due, lost
}

func (g *Gossip) tryJoin(a netip.AddrPort) {
	g.stats.rejoins.Add(1)
	_, err := g.ml.Load().Join([]string{a.String()})
	if err != nil {
		g.log.Debug("can't contact a peer", "addr", a, "error", err)
	}
	g.mu.Lock()
	if p := g.peers[a]; p != nil {
		p.trying = false
	}
	g.mu.Unlock()
}
