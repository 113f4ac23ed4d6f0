package agent

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/agent/internal/doctor"
	"github.com/shoalnet/shoal/agent/internal/ownnet"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/findings"
)

// lookAtListeners returns the findings about where this node's programs listen, by task.
func lookAtListeners(m *member) map[string]*findings.Finding {
	reader, ok := m.cfg.Tracer.(findings.Reader)
	a := m.assignment()
	if !ok || !a.Known() {
		return nil
	}
	return m.listeners.Look(reader, findings.Assigned{Index: a.Index, Networks: a.Networks, Services: a.Services}, m.tasks.Listeners(ownnet.CutOff(m.ctx, m.cfg.Tracer, m.data.View())), time.Now())
}

// maxFarPaths bounds the paths between other nodes that doctor names.
const maxFarPaths = 5

// farPathFindings lists the blocked paths between other nodes than the one named self.
func farPathFindings(self string, nodes []*shoalv1.NodeInfo, ports string) []doctor.Finding {
	var out []doctor.Finding
	for _, n := range nodes {
		for _, other := range slices.DeleteFunc(slices.Clone(n.Unreached), func(o string) bool { return n.Name == self || o == self || o < n.Name }) {
			f := findings.Blocked(n.Name, other, ports)
			out = append(out, doctor.Warn(f.Message, f.Hint))
		}
	}
	return out[:min(len(out), maxFarPaths)]
}

// CheckFar reports the blocked paths between other nodes.
func (m *member) CheckFar(_ context.Context, n *doctor.Node, r *doctor.Report) {
	r.Add("paths", farPathFindings(n.Self.Name, n.Cluster().Nodes, m.pathPort())...)
}
