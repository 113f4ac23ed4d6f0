package onnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/spec"
)

// counts are the totals of all outer connections.
type counts struct {
	sent, received uint64
	failures       map[failure]uint64
}

// count adds what a flow has carried between two readings.
func (p *Part) count(c *flow, was, is plaintcp.Status) {
	if is.Sent < was.Sent || is.Received < was.Received { // the hub is gone, or two CPUs have counted at once
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.sent += is.Sent - was.Sent
	p.counts.received += is.Received - was.Received
	before := c.bytes
	if c.bytes = is.Sent + is.Received; c.dialed && before < worthBytes && c.bytes >= worthBytes {
		p.budget.spent = max(p.budget.spent-1, 0)
	}
}

// carried counts the flows in use to a node, or to all if id is "". p.mu is held.
func (p *Part) carried(id string) (n int) {
	for c := range p.all {
		if !c.confirmed.IsZero() && !c.spare && (id == "" || c.peer.ID == id) {
			n++
		}
	}
	return n
}

var (
	connsDesc    = metrics.Desc("plain_tcp_connections", "Connections of tasks that travel as plain TCP instead of VXLAN.")
	bytesDesc    = metrics.Desc("plain_tcp_bytes_total", "Data of tasks that has travelled as plain TCP.", "direction")
	failuresDesc = metrics.Desc("plain_tcp_failures_total", "Busy connections that stayed in VXLAN or returned to it.", "reason")
)

// Collect sends the metrics of plain TCP.
func (p *Part) Collect(s metrics.Sink) {
	p.mu.Lock()
	conns, totals, failures := p.carried(""), p.counts, maps.Clone(p.counts.failures)
	p.mu.Unlock()
	s.Gauge(connsDesc, float64(conns))
	s.Counter(bytesDesc, float64(totals.sent), "sent")
	s.Counter(bytesDesc, float64(totals.received), "received")
	for why := range failureTexts {
		s.Counter(failuresDesc, float64(failures[why]), string(why))
	}
}

// unused says why this node's busy connections stay in the tunnel, or returns "". on is whether the node has plain TCP at all.
func (p *Part) unused() (why string, on bool) {
	p.mu.Lock()
	off, have := p.off, p.have
	p.mu.Unlock()
	switch failed := p.loop.Failed(); {
	case off != "":
		return off, false
	case have.Unfit != "":
		return have.Unfit, false
	case len(failed) > 0:
		return failed[0].Err, true
	case have.Cards == nil || have.Slow && !have.Asking:
		return "it is starting", true
	case !have.Asking:
		return "tunnels are offloaded by " + strings.Join(have.Cards, ", "), true
	}
	return p.obstacle(), true
}

// Text describes plain TCP for 'shoal info'.
func (p *Part) Text() string {
	why, on := p.unused()
	if !on {
		return "off (" + why + ")"
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	parts := []string{fmt.Sprintf("port %d/tcp", p.want.At.Port()), prose.Many(p.carried(""), "connection", "connections") + " now"}
	if why != "" {
		parts = append(parts, "this node opens none: "+why)
	}
	if p.deaf != nil {
		parts = append(parts, "it accepts none: "+p.deaf.Error())
	}
	failed := map[failure][]string{}
	for _, n := range p.view.Peers {
		if f := p.lastFailure(n.ID); f != "" {
			failed[f] = append(failed[f], n.Name)
		}
	}
	for _, f := range slices.Sorted(maps.Keys(failed)) {
		parts = append(parts, "VXLAN to "+spec.Few(failed[f])+": "+f.Error())
	}
	return "on (" + strings.Join(parts, "; ") + ")"
}

// lastFailure returns why the last attempt with a node has failed, or "" if it hasn't or was long ago. p.mu is held.
func (p *Part) lastFailure(id string) failure {
	if r := p.pairs[id]; r != nil && time.Since(r.next) < lastPause {
		return r.failure
	}
	return ""
}

// Way tells 'shoal trace' what happens to a busy connection from a network's namespace to a node, by its name. It
// returns "" if the network has no plain TCP here.
func (p *Part) Way(netns, node string) string {
	why, on := p.unused()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !on || !p.have.Running || !slices.ContainsFunc(p.want.Networks, func(n plaintcp.Network) bool { return n.Netns == netns }) {
		return ""
	}
	i := slices.IndexFunc(p.view.Peers, func(n spec.Peer) bool { return n.Name == node })
	if i < 0 {
		return ""
	}
	id := p.view.Peers[i].ID
	if f := p.lastFailure(id); f != "" && why == "" {
		why = f.Error()
	}
	if why != "" && p.carried(id) == 0 {
		return "a busy connection stays in VXLAN, because " + why
	}
	return fmt.Sprintf("a busy connection leaves VXLAN, and continues by port %d/tcp between the nodes (%s with %s now)",
		p.want.At.Port(), prose.Many(p.carried(id), "connection", "connections"), node)
}

// checkedNodes is how many other nodes doctor calls.
const checkedNodes = 16

// Check calls other nodes, and says what to open. A closed port only costs speed, so it is no warning.
func (p *Part) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	const name = "plain TCP"
	why, on := p.unused()
	if on && len(p.loop.Failed()) > 0 {
		r.Add(name, doctor.Warn("busy connections stay in VXLAN, which is slower: "+why, "fix that, or run 'shoal cluster update --plain-tcp=false'"))
	}
	if why != "" || !n.Full {
		return
	}
	v, at := p.place()
	peers := slices.DeleteFunc(slices.Clone(v.Peers), func(o spec.Peer) bool {
		return o.ID == v.Self || o.Liveness != spec.PeerAlive || o.Dark
	})
	peers = peers[:min(len(peers), checkedNodes)]
	errs := make([]error, len(peers))
	var calls sync.WaitGroup
	for i, o := range peers {
		calls.Go(func() {
			conn, _, err := p.call(ctx, o, request{})
			if errs[i] = err; err == nil {
				_ = conn.Close()
			}
		})
	}
	calls.Wait()
	for _, text := range p.verdicts(peers, errs, at.Port()) {
		r.Add(name, doctor.OK(text))
	}
}

// verdicts describes the paths to some nodes. errs are the results of calls to them. An answer proves only the port,
// because the programs' packets can fail where a socket's pass.
func (p *Part) verdicts(peers []spec.Peer, errs []error, port uint16) (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	const stay = "busy connections to NODES stay in VXLAN, which is slower: "
	nodes := map[string][]string{} // by their text
	for i, o := range peers {
		text := fmt.Sprintf("port %d/tcp is open at NODES, but no busy connection has used it yet", port)
		switch r := p.pairWith(o); {
		case errors.Is(errs[i], diverted), errors.Is(errs[i], rewritten):
			text = stay + failureOf(errs[i]).Error()
		case errs[i] != nil:
			text = stay + fmt.Sprintf("for plain TCP, open %d/tcp between the nodes", port)
		case r.failure != "" && r.failure != closed && r.failure != diverted: // the call has disproved these two
			text = fmt.Sprintf("port %d/tcp is open at NODES, but the last busy connection had to use VXLAN: %s", port, r.failure.Error())
			if r.failure == dropped {
				text += "; check that both directions use the same cards and firewalls"
			}
		case r.worked:
			text = fmt.Sprintf("busy connections to NODES have used port %d/tcp", port)
		}
		nodes[text] = append(nodes[text], o.Name)
	}
	for _, text := range slices.Sorted(maps.Keys(nodes)) {
		out = append(out, strings.Replace(text, "NODES", spec.Few(nodes[text]), 1))
	}
	return out
}
