package problems

import (
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// span is where a network is in use.
type span struct {
	nodes     map[string]bool // with its tasks, by name
	published bool            // every node sends into it
}

// Spans has the networks' spans by their IDs.
type Spans map[string]span

// NewSpans returns where each network is in use.
func NewSpans(services []*shoalv1.Service, tasks []*shoalv1.Task, nodes client.Names) Spans {
	out := Spans{}
	for _, t := range tasks {
		for _, a := range t.Attachments {
			if t.Node == "" || client.Ended(t) {
				break
			}
			if out[a.Network].nodes == nil {
				out[a.Network] = span{nodes: map[string]bool{}}
			}
			out[a.Network].nodes[nodes[t.Node]] = true
		}
	}
	for _, s := range services {
		if x, ok := out[s.Ingress]; ok && slices.ContainsFunc(s.Ports, func(p *shoalv1.Port) bool { return p.Mode == spec.PortIngress }) {
			out[s.Ingress] = span{x.nodes, true}
		}
	}
	return out
}

// carries reports whether the network has traffic between two nodes.
func (s span) carries(a, b string) bool {
	return s.nodes[a] && s.nodes[b] || s.published && (s.nodes[a] || s.nodes[b])
}

// BrokenPath is a fault between two nodes, by their names.
type BrokenPath struct {
	a, b             string
	what             string
	plain, encrypted bool // the networks that it concerns
}

// BrokenPaths lists the faults between nodes, the worst first. found are doctor's findings.
func BrokenPaths(nodes []*shoalv1.NodeInfo, found []Finding) []BrokenPath {
	// The probes pass WireGuard only if all networks do.
	allEncrypted := slices.ContainsFunc(found, func(f Finding) bool { return f.why.Arg(cause.Encrypted) != "" })
	var out []BrokenPath
	isNode := map[string]bool{}
	for _, n := range nodes {
		isNode[n.Name] = true
		for _, other := range n.Unreached {
			out = append(out, BrokenPath{n.Name, other, "Blocked", true, allEncrypted})
		}
	}
	for _, check := range []struct {
		code, what string
		plain      bool
	}{{cause.TunnelsSilent, "Blocked", false}, {cause.ShortPaths, "Long packets are lost", true}, {cause.TCPStalls, "TCP fails", true}} {
		for _, f := range found {
			if f.why.Code != check.code {
				continue
			}
			for _, other := range cause.NodesOf(f.why) {
				if isNode[other] && other != f.node {
					out = append(out, BrokenPath{f.node, other, check.what, check.plain, check.code != cause.TCPStalls})
				}
			}
		}
	}
	return out
}

// Fault returns the first of some faults that concerns a network; "" if none does.
func (all Spans) Fault(n *shoalv1.Network, broken []BrokenPath) string {
	s := all[n.Id]
	for _, p := range broken {
		if (n.Encrypted && p.encrypted || !n.Encrypted && p.plain) && s.carries(p.a, p.b) {
			return p.what + " between " + p.a + " and " + p.b
		}
	}
	return ""
}
