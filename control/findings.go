package control

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// The nodes repeat their findings in each report, so the leader keeps them only in memory.

// maxNodeFindings is how many findings a node has in the list of nodes.
const maxNodeFindings = 10

// finds notes a node's findings, by task. They replace those that it reported before.
func (m *Manager) finds(node string, reported map[string]*findings.Finding) {
	var now map[string]*findings.Finding
	if len(reported) > 0 {
		now = map[string]*findings.Finding{}
	}
	for id, f := range reported {
		if f != nil && len(now) < findings.MaxReported && len(id) <= leader.MaxFault {
			now[id] = &findings.Finding{Kind: leader.Clip(f.Kind, leader.MaxFault), Message: leader.Clip(f.Message, leader.MaxFault), Hint: leader.Clip(f.Hint, leader.MaxFault), Target: leader.Clip(f.Target, leader.MaxFault), Early: f.Early, NoSocket: f.NoSocket}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.findings == nil || maps.EqualFunc(m.findings[node], now, func(a, b *findings.Finding) bool { return proto.Equal(a, b) }) {
		return
	}
	if m.findings[node] = now; now == nil {
		delete(m.findings, node)
	}
	m.host.Reports.TellNews()
}

// findingOf returns what a task's own node has found about it; nil: nothing.
func (m *Manager) findingOf(t spec.Task) *findings.Finding {
	if !t.Live() {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findings[t.Node][t.ID]
}

// nodeFindings returns the worst of a node's findings and faults, one for each service or task.
func (m *Manager) nodeFindings(st *state.State, n spec.Node) []*findings.Finding {
	if n.Status != spec.NodeReady {
		return nil
	}
	m.mu.Lock()
	found, faults := m.findings[n.ID], m.faults[n.ID]
	m.mu.Unlock()
	var out []*findings.Finding
	add := func(id string, f *findings.Finding) {
		if t, ok := st.TaskByID(id); ok {
			if t.Node != n.ID || !t.Live() {
				return
			}
			f.Subject, f.Task, id = "task "+t.Name, t.Name, t.Service
		}
		if v, ok := st.ServiceByID(id); ok {
			f.Subject, f.Task = "service "+v.Spec.Name, ""
		}
		if f.Subject != "" && !f.Early {
			out = append(out, f)
		}
	}
	for id, f := range found {
		add(id, proto.CloneOf(f))
	}
	for _, f := range faults {
		add(f.Object, &findings.Finding{Kind: findings.Setup, Message: f.Message})
	}
	slices.SortFunc(out, func(a, b *findings.Finding) int {
		return cmp.Or(findings.Compare(a, b), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Message, b.Message))
	})
	out = slices.CompactFunc(out, func(a, b *findings.Finding) bool { return a.Subject == b.Subject && a.Kind == b.Kind })
	return out[:min(len(out), maxNodeFindings)]
}
