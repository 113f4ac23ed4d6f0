package agent

import (
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/findings"
	"github.com/shoalnet/shoal/spec"
)

// lookAtListeners returns the findings about where this node's programs listen, by task.
func lookAtListeners(m *member) map[string]*findings.Finding {
	reader, ok := m.cfg.Tracer.(findings.Reader)
	a := m.assignment()
	if !ok || !a.Known() {
		return nil
	}
	return m.listeners.Look(reader, findings.Assigned{Index: a.Index, Networks: a.Networks, Services: a.Services}, m.tasks.Listeners(cutOff(m.ctx, m.cfg.Tracer, m.data.View())), time.Now())
}

// reportedFindings lists what the nodes have told the managers about their tasks, once for all nodes that
// say the same. tasks is empty on a worker. Other checks have what the node named self can't set up,
// and what its tasks have broken.
func reportedFindings(self string, nodes []*shoalv1.NodeInfo, tasks []*shoalv1.Task) []finding {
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
			add(names[t.Node], fact{"task " + t.Name, oneLine(why), "see its output with 'shoal logs " + t.Name + "'"})
		}
	}
	var out []finding
	for _, f := range facts {
		out = append(out, finding{"warn", fmt.Sprintf("%s on %s: %s", f.subject, spec.Few(on[f]), f.message), f.hint})
	}
	if out == nil {
		out = []finding{{"ok", "programs listen where they are called", ""}}
	}
	return out
}

// maxFarPaths bounds the paths between other nodes that doctor names.
const maxFarPaths = 5

// farPathFindings lists the blocked paths between other nodes than the one named self.
func farPathFindings(self string, nodes []*shoalv1.NodeInfo, ports string) []finding {
	var out []finding
	for _, n := range nodes {
		for _, other := range slices.DeleteFunc(slices.Clone(n.Unreached), func(o string) bool { return n.Name == self || o == self || o < n.Name }) {
			f := findings.Blocked(n.Name, other, ports)
			out = append(out, finding{"warn", f.Message, f.Hint})
		}
	}
	return out[:min(len(out), maxFarPaths)]
}
