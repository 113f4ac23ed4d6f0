// Package faults keeps what the nodes can't do, and what they find about their tasks. They repeat both in each report,
// so the leader has them only in memory.
package faults

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Board has the last report of each node.
type Board struct {
	h *leader.Host

	mu       sync.Mutex
	faults   map[string][]*shoalv1.ReportRequest_Fault // by node: what it last said it can't do
	findings map[string]map[string]*shoalv1.Finding    // by node and task
	disks    map[string]string                         // by node: the fault of its disk
}

var _ interface {
	leader.Beginner
	leader.Hearer
	leader.Amender
} = (*Board)(nil)

// New returns an empty Board.
func New(h *leader.Host) *Board { return &Board{h: h} }

// Begin forgets all reports.
func (s *Board) Begin(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults, s.findings = map[string][]*shoalv1.ReportRequest_Fault{}, map[string]map[string]*shoalv1.Finding{}
	s.disks = map[string]string{}
}

// Hear takes a node's faults and findings.
func (s *Board) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	s.failing(n.ID, Bounded(r.GetFaults()))
	s.finds(n.ID, r.GetFindings())
	s.hearDisk(n.ID, r)
}

// OfTask returns the finding about a task, or nil.
func (s *Board) OfTask(st *state.State, t spec.Task) *findings.Finding {
	return cmp.Or(s.findingOf(t), cutOffFinding(st, t))
}

// maxFaults bounds what a node may have the leader keep of what it says it can't do.
const maxFaults = 1000

// Bounded cuts faults to what the leader keeps.
func Bounded(fs []*shoalv1.ReportRequest_Fault) []*shoalv1.ReportRequest_Fault {
	fs = fs[:min(len(fs), maxFaults)]
	for _, f := range fs {
		f.Object = f.Object[:min(len(f.Object), leader.MaxFault)]
		f.Message = leader.Clip(f.Message, leader.MaxFault)
		f.Cause = api.Cause(cause.Bounded(api.ToCause(f.Cause)))
	}
	return fs
}

// failing notes what a node says it can't do; it replaces what it said before.
func (s *Board) failing(id string, faults []*shoalv1.ReportRequest_Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	same := slices.EqualFunc(s.faults[id], faults, func(a, b *shoalv1.ReportRequest_Fault) bool { return proto.Equal(a, b) })
	if len(faults) == 0 {
		delete(s.faults, id)
	} else if s.faults != nil {
		s.faults[id] = faults
	}
	if !same {
		s.h.Reports.TellNews()
	}
}

// ByObject is what live nodes can't do, by the ID of the service or task that
// it is for; of each in the order of the nodes.
func (s *Board) ByObject(st *state.State) map[string][]*shoalv1.NodeFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.faults) == 0 {
		return nil
	}
	out := map[string][]*shoalv1.NodeFault{}
	for _, n := range st.NodesWhere(func(n *spec.Node) bool { return n.Status == spec.NodeReady && s.faults[n.ID] != nil }) {
		for _, f := range s.faults[n.ID] {
			out[f.Object] = append(out[f.Object], &shoalv1.NodeFault{Node: n.Name, Message: f.Message, Cause: f.Cause})
		}
	}
	return out
}

// maxNodeFindings is how many findings a node has in the list of nodes.
const maxNodeFindings = 10

// finds notes a node's findings, by task. They replace those that it reported before.
func (s *Board) finds(node string, reported map[string]*findings.Finding) {
	var now map[string]*findings.Finding
	if len(reported) > 0 {
		now = map[string]*findings.Finding{}
	}
	for id, f := range reported {
		if f != nil && len(now) < findings.MaxReported && len(id) <= leader.MaxFault {
			now[id] = &findings.Finding{Kind: leader.Clip(f.Kind, leader.MaxFault), Message: leader.Clip(f.Message, leader.MaxFault), Hint: leader.Clip(f.Hint, leader.MaxFault), Target: leader.Clip(f.Target, leader.MaxFault), Early: f.Early, NoSocket: f.NoSocket}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.findings == nil || maps.EqualFunc(s.findings[node], now, func(a, b *findings.Finding) bool { return proto.Equal(a, b) }) {
		return
	}
	if s.findings[node] = now; now == nil {
		delete(s.findings, node)
	}
	s.h.Reports.TellNews()
}

// findingOf returns what a task's own node has found about it; nil: nothing.
func (s *Board) findingOf(t spec.Task) *findings.Finding {
	if !t.Live() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.findings[t.Node][t.ID]
}

// OfNode returns the worst of a node's findings and faults, one for each service or task.
func (s *Board) OfNode(st *state.State, n spec.Node) []*findings.Finding {
	if n.Status != spec.NodeReady {
		return nil
	}
	s.mu.Lock()
	found, faults := s.findings[n.ID], s.faults[n.ID]
	s.mu.Unlock()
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

// cutOffFinding returns the finding about a task that other nodes can't reach, or nil.
func cutOffFinding(st *state.State, t spec.Task) *findings.Finding {
	n, _ := st.NodeByID(t.Node)
	if n.CutOff == nil || !t.Live() || !slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool {
		w, err := st.Network(a.Network)
		return err == nil && n.CutOff.Concerns(w)
	}) {
		return nil
	}
	return &findings.Finding{Kind: findings.CutOff, Message: "its node " + cause.Text(n.CutOff.Cause),
		Hint: "run 'shoal doctor' on " + n.Name}
}
