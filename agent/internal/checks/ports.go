package checks

import (
	"context"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Ports checks that programs listen where they are called, as their nodes report it.
func Ports(_ context.Context, n *doctor.Node, r *doctor.Report) {
	if c := n.Cluster(); c.HasNodes {
		r.Add("ports", reportedFindings(n.Self.Name, c.Nodes, c.Tasks)...)
	}
}

// reportedFindings lists what the nodes have told the managers about their tasks, once for all nodes that
// say the same. tasks is empty on a worker. Other checks have what the node named self can't set up,
// and what its tasks have broken.
func reportedFindings(self string, nodes []*shoalv1.NodeInfo, tasks []*shoalv1.Task) []doctor.Finding {
	type fact struct{ subject, message, hint string }
	var facts []fact
	on, names := map[fact][]string{}, map[string]string{}
	add := func(node string, f fact) {
		if on[f] == nil {
			facts = append(facts, f)
		}
		on[f] = append(on[f], node)
	}
	for _, n := range nodes {
		names[n.Id] = n.Name
		for _, f := range n.Findings {
			if f.Kind != findings.Setup && f.Kind != findings.Own || n.Name != self {
				add(n.Name, fact{f.Subject, f.Message, f.Hint})
			}
		}
	}
	for _, t := range tasks {
		if why := findings.Unready(t); why != "" {
			add(names[t.Node], fact{"task " + t.Name, doctor.OneLine(why), "see its output with 'shoal logs " + t.Name + "'"})
		}
	}
	var out []doctor.Finding
	for _, f := range facts {
		out = append(out, doctor.Warn(fmt.Sprintf("%s on %s: %s", f.subject, spec.Few(on[f]), f.message), f.hint))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("programs listen where they are called")}
	}
	return out
}
