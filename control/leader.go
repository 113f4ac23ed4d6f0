package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// planEvery is the least time between two plans in a large cluster. Services that are created
// together then reach their nodes together.
const planEvery = 25 * time.Millisecond

// schedule carries out what Plan decides, after each change and when Plan said
// it would have more to say.
func (m *Manager) schedule(ctx context.Context) {
	var planner state.Planner
	var rest time.Time
	fruitless := 0 // schedules in a row that changed nothing
	for sleep.For(ctx, time.Until(rest)) {
		changed := m.fsm.next()
		now := time.Now().UnixMilli()
		var ops []state.ScheduleOp
		var next int64
		m.fsm.read(func(s *state.State) {
			if ops, next = planner.Plan(s, now); len(ops) > 0 && s.Large(m.cfg.Tuning.LargeAbove) {
				rest = time.Now().Add(planEvery)
			}
		})
		if len(ops) > 0 {
			res, err := m.Propose(ctx, state.Command{Schedule: &state.Schedule{Now: now, Ops: ops}})
			switch {
			case err != nil:
				m.log.Warn("schedule rejected; retrying", "error", err)
				sleep.For(ctx, 100*time.Millisecond)
			case res.Applied > 0:
				fruitless = 0
			default:
				// Usually another change came first. If not, the same plan would fill the log.
				sleep.For(ctx, time.Millisecond<<min(fruitless, 10))
				fruitless++
			}
			continue
		}
		wait := time.Minute
		if next > 0 {
			wait = max(time.Until(time.UnixMilli(next)), time.Millisecond)
		}
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-t.C:
		}
		t.Stop()
	}
}

// monitorInterval is how often silence is looked at.
const monitorInterval = 200 * time.Millisecond

// seen notes a sign of life of a node.
func (m *Manager) seen(id string) {
	m.mu.Lock()
	m.lastSeen[id] = time.Now()
	m.mu.Unlock()
}

// halts notes whether a node says that its machine goes down.
func (m *Manager) halts(id string, does bool) {
	m.mu.Lock()
	was := m.halting[id]
	if does {
		if m.halting == nil {
			m.halting = map[string]bool{}
		}
		m.halting[id] = true
	} else {
		delete(m.halting, id)
	}
	m.mu.Unlock()
	if does && !was {
		leader.Wake(m.wakeNodes)
	}
}

// failing notes what a node says it can't do; it replaces what it said before.
func (m *Manager) failing(id string, faults []*shoalv1.ReportRequest_Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	same := slices.EqualFunc(m.faults[id], faults, func(a, b *shoalv1.ReportRequest_Fault) bool { return proto.Equal(a, b) })
	if len(faults) == 0 {
		delete(m.faults, id)
	} else if m.faults != nil {
		m.faults[id] = faults
	}
	if !same {
		m.host.Reports.TellNews()
	}
}

// unreachedText names the nodes that one node exchanges no packets with. It returns "" if there are none.
func unreachedText(names []string, port int) string {
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("no data path to %s: open %d/udp between them", spec.Few(names), port)
}

// faultsByObject is what live nodes can't do, by the ID of the service or task that
// it is for; of each in the order of the nodes.
func (m *Manager) faultsByObject(st *state.State) map[string][]*shoalv1.NodeFault {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.faults) == 0 {
		return nil
	}
	out := map[string][]*shoalv1.NodeFault{}
	for _, n := range st.NodesWhere(func(n *spec.Node) bool { return n.Status == spec.NodeReady && m.faults[n.ID] != nil }) {
		for _, f := range m.faults[n.ID] {
			out[f.Object] = append(out[f.Object], &shoalv1.NodeFault{Node: n.Name, Message: f.Message, Cause: f.Cause})
		}
	}
	return out
}

// monitor keeps the nodes' status as what was heard of them says.
func (m *Manager) monitor(ctx context.Context, since time.Time) {
	t := time.NewTicker(monitorInterval)
	defer t.Stop()
	var machines machines
	defer machines.wg.Wait()
	restraint := restraint{began: since}
	var nodes []spec.Node
	var declared time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.wakeNodes:
		case <-t.C:
		}
		var large bool
		m.fsm.read(func(s *state.State) { nodes, large = s.AppendNodes(nodes[:0]), s.Large(m.cfg.Tuning.LargeAbove) })
		m.mu.Lock()
		seen := silentSince(m.lastSeen, since)
		since = time.Now()
		live, tuning := m.cfg.Liveness(), m.cfg.Tuning.among(nodes)
		if large {
			tuning.DownAfter += (ReportPace(len(nodes)) - ReportPace(0)) * tuning.Alive
			silent := func(id string) bool { return since.Sub(seen(id)) > tuning.DownAfter }
			live = machines.liveness(ctx, nodes, m.cfg.Present, silent)
			held := restraint.holds(since)
			tuning.DownRegardless = restraint.limit(nodes, func(id string) bool { return silent(id) && live[id] != spec.PeerDead }, since, tuning.DownRegardless)
			if !held && restraint.holds(since) && since.Sub(restraint.began) > m.cfg.Tuning.DownRegardless { // all are late for a new leader
				m.log.Warn("many nodes are late with their reports; keeping the tasks of those whose machines respond", "for_at_most", holdMost)
			}
		}
		changes := judge(nodes, m.cfg.Node.ID, seen, live, m.halting, time.Now(), tuning)
		m.mu.Unlock()
		if len(changes) == 0 || large && time.Since(declared) < declareEvery {
			continue
		}
		declared = time.Now()
		for _, c := range changes {
			m.log.Info("node status", "id", c.ID, "status", c.Status, "message", c.Message)
		}
		if _, err := m.Propose(ctx, state.Command{SetNodeStatus: &state.SetNodeStatus{Nodes: changes}}); err != nil && ctx.Err() == nil {
			m.log.Warn("can't store a node's status; retrying", "error", err)
		}
	}
}

// silentSince returns when each node was last heard of. The silence of a node without a report
// begins when it is first asked for: it may have joined a moment ago.
func silentSince(lastSeen map[string]time.Time, first time.Time) func(id string) time.Time {
	return func(id string) time.Time {
		if _, ok := lastSeen[id]; !ok {
			lastSeen[id] = first
		}
		return lastSeen[id]
	}
}

// judge decides which nodes' status is another now. It is pure.
func judge(nodes []spec.Node, self string, seen func(string) time.Time, live map[string]spec.Liveness, halting map[string]bool, now time.Time, t Tuning) []state.NodeStatus {
	type verdict struct {
		n      *spec.Node
		silent time.Duration
		dead   bool
	}
	var vs []verdict
	dead := 0
	for i := range nodes {
		n := &nodes[i]
		v := verdict{n: n, silent: now.Sub(seen(n.ID))}
		v.dead = n.ID != self && (v.silent > t.DownAfter && live[n.ID] == spec.PeerDead || v.silent > t.DownRegardless)
		if v.dead {
			dead++
		}
		vs = append(vs, v)
	}
	// When most others look dead it is more likely that this node is cut off.
	doubt := len(nodes) > 3 && 2*dead > len(nodes)
	var out []state.NodeStatus
	for _, v := range vs {
		status, msg := v.n.Status, v.n.Message
		switch {
		case v.n.ID == self:
			status, msg = spec.NodeReady, ""
		case halting[v.n.ID]:
			status, msg = spec.NodeDown, "its machine goes down"
		case v.dead && !(doubt && v.silent <= t.DownRegardless):
			// Only a report of its own makes it ready again.
			status, msg = spec.NodeDown, "not heard from since "+seen(v.n.ID).UTC().Format(time.RFC3339)
		}
		if status != v.n.Status {
			out = append(out, state.NodeStatus{ID: v.n.ID, Status: status, Message: msg})
		}
	}
	return out
}

// isReady tells whether a node has said that its raft runs.
func (m *Manager) isReady(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ready[id]
}

// showing notes by which root the certificate is that a node shows.
func (m *Manager) showing(id, root string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.shows != nil {
		m.shows[id] = root
	}
}

// add notes whom keepVoters adds now; empty: nobody.
func (m *Manager) add(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.adding = id
	m.host.Reports.TellNews()
}

// managing notes whether a node's raft runs.
func (m *Manager) managing(id string, ready bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ready == nil || m.ready[id] == ready {
		return
	}
	m.ready[id] = ready
	leader.Wake(m.wakeVoters)
}

// readmit takes a manager that has lost its store out of raft, and tells it from
// where on it may begin anew; see store.go.
func (m *Manager) readmit(id string) (Admission, error) {
	if id == m.cfg.Node.ID {
		return Admission{}, fmt.Errorf("node %s is the leader, so its Raft log isn't lost", id)
	}
	term := m.raft.CurrentTerm()
	if !m.IsLeader() {
		return Admission{}, leader.NotLeader()
	}
	m.managing(id, false)
	f := m.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return Admission{}, err
	}
	if slices.ContainsFunc(f.Configuration().Servers, func(s raft.Server) bool { return string(s.ID) == id }) {
		m.log.Warn("a manager lost its Raft log; removing it to add it again", "id", id)
		if err := m.raft.RemoveServer(raft.ServerID(id), 0, proposeTimeout).Error(); err != nil {
			return Admission{}, fmt.Errorf("remove the manager from Raft: %w", err)
		}
	}
	// Confirmed by a majority, in which that one is not.
	if !m.confirm(term) {
		return Admission{}, leader.NotLeader()
	}
	return Admission{Term: term, Leader: string(m.address()), Index: m.raft.LastIndex()}, nil
}
