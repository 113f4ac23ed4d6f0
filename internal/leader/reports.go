package leader

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Reports knows how far the nodes have reported to the leader of this term.
type Reports struct {
	read     func(func(*state.State))
	liveness func() map[string]spec.Liveness
	first    time.Duration // how long a new leader waits for the first reports

	mu      sync.Mutex
	began   time.Time         // of the term; zero: this manager doesn't lead
	told    map[string]bool   // nodes that have said how all their tasks are
	applied map[string]uint64 // by node: index of the newest assignment that it follows
	late    map[string]uint64 // by node: the index for which AwaitNodes has waited in vain
	budgets *Budgets          // nil: it has never led
	news    Bell
}

// NewReports returns Reports without a term. liveness is what this node's gossip holds of the others.
func NewReports(read func(func(*state.State)), liveness func() map[string]spec.Liveness, first time.Duration) *Reports {
	return &Reports{read: read, liveness: liveness, first: first, applied: map[string]uint64{}, late: map[string]uint64{}, news: make(Bell)}
}

// Begin starts a term.
func (r *Reports) Begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began, r.told, r.applied, r.budgets = time.Now(), map[string]bool{}, map[string]uint64{}, &Budgets{}
	clear(r.late)
}

// End ends it.
func (r *Reports) End() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began = time.Time{}
}

// Began returns when the term began.
func (r *Reports) Began() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.began
}

// Tells notes that a node has said how each of its tasks is.
func (r *Reports) Tells(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.told != nil {
		r.told[id] = true
	}
}

// Told reports whether it has.
func (r *Reports) Told(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.told[id]
}

// Follows notes which assignment a node's kernel follows.
func (r *Reports) Follows(id string, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.applied[id] {
		r.applied[id] = index
		r.news.Ring()
	}
}

// Applied returns the index of that assignment.
func (r *Reports) Applied(id string) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied[id]
}

// Behind names the nodes that the last change of a service concerns and that have
// not said yet that they follow it. Of those that are down nobody waits to hear.
func (r *Reports) Behind(st *state.State, v spec.Service) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []string
	for _, n := range st.Awaited(v.ID, func(id string) bool { return !st.Follows(id, v.ID, r.applied[id]) }) {
		if n.Status == spec.NodeReady {
			out = append(out, n.Name)
		}
	}
	return out
}

// TellNews wakes those who wait for news.
func (r *Reports) TellNews() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.news.Ring()
}

// News is closed when something changes that the leader knows beside the state: what nodes report, and which
// managers vote. Take it before reading that.
func (r *Reports) News() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.news
}

// Spend takes one change from a node's budget, and waits until there is one.
func (r *Reports) Spend(ctx context.Context, node string) error {
	r.mu.Lock()
	budgets := r.budgets
	r.mu.Unlock()
	if budgets == nil {
		return NotLeader()
	}
	if !budgets.Take(ctx, node, ReportRate, ReportBurst) {
		return connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("node %s reports more than %d changes a second: rate limit exceeded", node, ReportRate))
	}
	return nil
}

// Await waits until every node that is ready has said how its tasks are to this
// leader, for a moment after it was elected: if all machines were started anew, what the
// state says runs is of before. A call about some objects waits only for their nodes. Its error is ctx's.
func (r *Reports) Await(ctx context.Context, about Subjects) error {
	for time.Since(r.Began()) <= r.first {
		r.mu.Lock()
		told := maps.Clone(r.told)
		r.mu.Unlock()
		missing, live := false, r.liveness()
		r.read(func(s *state.State) {
			needed := about.nodes(s)
			missing = len(s.NodesWhere(func(n *spec.Node) bool {
				return (needed == nil || needed[n.ID]) && n.Status == spec.NodeReady && !told[n.ID] &&
					live[n.ID] != spec.PeerDead
			})) > 0
		})
		if !missing {
			return nil
		}
		if !sleep.For(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// Subjects are the references of the services and tasks that a call is about. Without any it is about everything.
type Subjects struct{ Services, Tasks []string }

// nodes returns the IDs of the nodes whose reports tell how the subjects are, or nil for all nodes. It skips wrong
// references, which the call itself reports.
func (a Subjects) nodes(s *state.State) map[string]bool {
	if len(a.Services)+len(a.Tasks) == 0 {
		return nil
	}
	out := map[string]bool{}
	for _, ref := range a.Services {
		v, err := s.Service(ref)
		if err != nil {
			continue
		}
		for _, t := range s.Tasks(state.TaskFilter{Service: v.ID, All: true}) {
			out[t.Node] = true
		}
		for _, n := range s.Awaited(v.ID, func(id string) bool { return !out[id] }) {
			out[n.ID] = true
		}
	}
	for _, ref := range a.Tasks {
		if t, err := s.Task(ref); err == nil {
			out[t.Node] = true
		}
	}
	return out
}
