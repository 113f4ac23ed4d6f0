package ui

import (
	"regexp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/internal/findings"
	"github.com/shoalnet/shoal/spec"
)

// findingProblem is the problem of a service or task, named by subject, whose program misses connections.
func findingProblem(subject, where string, f *findings.Finding) *problem {
	p := &problem{Level: levelError, Title: capital(subject) + " refuses connections", Text: short(where + ": " + f.Message + "."), Hint: short(f.Hint), rank: rankService}
	if findings.Partial(f) {
		p.Level, p.Title = levelWarn, capital(subject)+" refuses some connections"
	}
	return p
}

// refuses reports whether a task's node has found that it refuses all connections to a port.
func refuses(t *shoalv1.Task) bool { return findings.Of(t) != nil && !findings.Partial(t.Finding) }

// misbound reports a replica that doesn't listen where it is called.
func (d diagnosis) misbound() *problem {
	t := d.newest(func(t *shoalv1.Task) bool { return findings.Of(t) != nil })
	if t == nil {
		return nil
	}
	return findingProblem("service "+d.name, d.where(t), t.Finding)
}

// taskProblems returns the findings about tasks that are no replicas.
func taskProblems(nodes []*shoalv1.NodeInfo) []problem {
	var out []problem
	for _, n := range nodes {
		for _, f := range n.Findings {
			// Doctor has what a node can't set up.
			if name, ok := strings.CutPrefix(f.Subject, "task "); ok && f.Kind != findings.Setup {
				p := findingProblem(f.Subject, name+" on "+n.Name, f)
				p.Nodes = []string{n.Name}
				out = append(out, *p)
			}
		}
	}
	return out
}

// span is where a network is in use.
type span struct {
	nodes     map[string]bool // with its tasks, by name
	published bool            // every node sends into it
}

// spans has the networks' spans by their IDs.
type spans map[string]span

func newSpans(services []*shoalv1.Service, tasks []*shoalv1.Task, nodes client.Names) spans {
	out := spans{}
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

// brokenPath is a fault between two nodes, by their names.
type brokenPath struct {
	a, b             string
	what             string
	plain, encrypted bool // the networks that it concerns
}

var portRange = regexp.MustCompile(`\d-\d+/udp`)

// brokenPaths lists the faults between nodes, the worst first. found are doctor's findings.
func brokenPaths(nodes []*shoalv1.NodeInfo, found []finding) []brokenPath {
	// The probes pass WireGuard only if all networks do. Then the hint names its range of ports.
	allEncrypted := slices.ContainsFunc(found, func(f finding) bool { return f.Name == "paths" && portRange.MatchString(f.Hint) })
	var out []brokenPath
	isNode := map[string]bool{}
	for _, n := range nodes {
		isNode[n.Name] = true
		for _, other := range n.Unreached {
			out = append(out, brokenPath{n.Name, other, "Blocked", true, allEncrypted})
		}
	}
	for _, check := range []struct {
		name, what string
		plain      bool
	}{{"encryption", "Blocked", false}, {"mtu", "Long packets are lost", true}} {
		for _, f := range found {
			if f.Name != check.name || f.Status != levelError {
				continue
			}
			for word := range strings.FieldsSeq(strings.ReplaceAll(f.Message, ",", " ")) {
				if isNode[word] && word != f.node {
					out = append(out, brokenPath{f.node, word, check.what, check.plain, true})
				}
			}
		}
	}
	return out
}

// fault returns the first of some faults that concerns a network; "" if none does.
func (all spans) fault(n *shoalv1.Network, broken []brokenPath) string {
	s := all[n.Id]
	for _, p := range broken {
		if (n.Encrypted && p.encrypted || !n.Encrypted && p.plain) && s.carries(p.a, p.b) {
			return p.what + " between " + p.a + " and " + p.b
		}
	}
	return ""
}
