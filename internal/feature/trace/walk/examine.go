package walk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

var _ trace.Examiner = Walker{}

// Addresses that stand for any outside of the cluster (RFC 5737, RFC 3849).
var (
	outside4 = netip.MustParseAddr("203.0.113.1")
	outside6 = netip.MustParseAddr("2001:db8::1")
)

// Examine implements trace.Examiner. It walks packets into and out of each task, so it finds
// what a trace would find.
func (Walker) Examine(ctx context.Context, n trace.Node, client netip.Addr, least trace.Harm) ([]trace.Damage, error) {
	var out []trace.Damage
	rules := map[string]any{}
	for _, wire := range n.Wires {
		rules[wire.Network.Netns] = &nft.Rules{} // those are Shoal's
		e := examination{ctx: ctx, wire: wire, node: trace.Node{Places: []trace.Place{wire.Task, wire.Network}, Wires: n.Wires, Rules: rules}}
		d := e.run(client, least)
		if e.err != nil && !errors.Is(e.err, fs.ErrNotExist) { // the task has just ended
			return nil, fmt.Errorf("%s: %w", wire.Task.Label, e.err)
		}
		for _, x := range d {
			if e.err == nil && x.Harm >= least && !slices.Contains(out, x) {
				out = append(out, x)
			}
		}
	}
	return out, nil
}

// Forwards implements trace.Examiner.
func (Walker) Forwards(netns string) (does bool) {
	_ = nl.Do(netns, func() error { // a namespace that is gone forwards nothing
		rules, err := nft.ReadRules()
		does = err == nil && rules.Forwards()
		return nil
	})
	return does
}

// examination is that of one wire.
type examination struct {
	ctx  context.Context
	node trace.Node
	wire trace.Wire
	err  error // the first one
}

func (e *examination) run(client netip.Addr, least trace.Harm) (out []trace.Damage) {
	x := e.wire
	found := func(harm trace.Harm, why, format string, args ...any) bool {
		if why != "" {
			out = append(out, trace.Damage{Task: x.Task, Text: fmt.Sprintf(format, args...) + ": " + why, Hint: ownHint, Harm: harm})
		}
		return why != ""
	}
	bare := *e // without the task's rules
	bare.node.Rules = map[string]any{x.Task.Netns: &nft.Rules{}, x.Network.Netns: &nft.Rules{}}
	defer func() { e.err = errors.Join(e.err, bare.err) }()

	if found(trace.Unreachable, bare.in(x.Gateway, "tcp", 0), "can't be reached at %s on %s", x.Addr, x.Network.Label) {
		return out
	}
	if x.Replica && found(trace.Unreachable, e.closed(), "takes no connections from %s", x.Network.Label) || least == trace.Unreachable {
		return out
	}
	for _, p := range x.Ports {
		if client.Is4() == x.Addr.Is4() {
			found(trace.Impaired, e.in(client, p.Protocol, p.Target), "doesn't serve published port %d/%s", p.Published, p.Protocol)
		}
	}
	outside := outside4
	if x.Addr.Is6() {
		outside = outside6
	}
	if !x.Internal {
		found(trace.Impaired, bare.out(outside, "tcp", 443), "can't reach the outside")
	}
	found(trace.Impaired, e.walk(x.Task, netip.Addr{}, spec.DNSAddr, "udp", 53), "can't resolve names at %s", spec.DNSAddr)
	found(trace.Restricted, e.out(x.Gateway, "tcp", 80), "can't connect to all of %s", x.Network.Label)
	return out
}

// closed says why no port on which the task listens takes connections; "" if one does.
func (e *examination) closed() (why string) {
	socks, err := Walker{}.Sockets(e.wire.Task.Netns)
	if err != nil {
		return "" // not known
	}
	for _, s := range socks {
		if s.At.Addr().Unmap().IsLoopback() {
			continue
		}
		blocked := e.in(e.wire.Gateway, s.Protocol, s.At.Port())
		if blocked == "" {
			return ""
		}
		if why == "" || blocked < why { // the same each time
			why = blocked
		}
	}
	return why
}

// in walks a packet from the network into the task.
func (e *examination) in(from netip.Addr, proto string, port uint16) string {
	return e.walk(e.wire.Network, from, e.wire.Addr, proto, port)
}

// out walks a packet from the task, until it has left the task.
func (e *examination) out(to netip.Addr, proto string, port uint16) string {
	return e.walk(e.wire.Task, netip.Addr{}, to, proto, port)
}

// walk returns what the task has done that stops a packet; "" if nothing does, or that isn't certain.
func (e *examination) walk(start trace.Place, from, to netip.Addr, proto string, port uint16) string {
	req := &shoalv1.TraceRequest{Protocol: strings.ToLower(proto), Dst: to.String(), SrcPort: 40000, DstPort: uint32(port)}
	if from.IsValid() {
		req.Src = from.String()
	}
	p, err := packet(req)
	if err != nil || e.err != nil {
		return ""
	}
	w := &walk{node: e.node, out: &shoalv1.TraceResponse{}, p: p, at: start, ownOnly: true}
	next := &hop{to: start}
	if e.err = w.hop(&next); e.err == nil && next != nil && next.to == e.wire.Task {
		e.err = w.hop(&next)
	}
	if e.err == nil {
		e.err = e.ctx.Err()
	}
	if w.out.GetCause().GetCode() != cause.OwnNetwork || w.unsure {
		return ""
	}
	return w.out.Reason
}
