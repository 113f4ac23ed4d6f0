package control

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/time/rate"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/spec"
)

// Budget of the reports of a node that change something, each of which goes through raft
// and then to all managers' disks. An agent that has hundreds of tasks to start folds what
// it has to say while it waits; only one that is not ours goes on at more than this.
const (
	reportRate  = 20 // a second
	reportBurst = 200
	reportWait  = 5 * time.Second // that what is over it is held up, before it is refused
)

// budgets limit how fast each node may change something. The zero value is ready.
type budgets struct {
	mu sync.Mutex
	of map[string]*rate.Limiter // by node
}

// take waits for one change of a node's budget, and reports whether it came in time.
func (b *budgets) take(ctx context.Context, node string, perSecond rate.Limit, burst int) bool {
	b.mu.Lock()
	if b.of == nil {
		b.of = map[string]*rate.Limiter{}
	}
	l := b.of[node]
	if l == nil {
		l = rate.NewLimiter(perSecond, burst)
		b.of[node] = l
	}
	b.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	return l.Wait(ctx) == nil
}

// spend takes one change from a node's budget, and waits until there is one.
func (m *Manager) spend(ctx context.Context, node string) error {
	m.mu.Lock()
	reports := m.reports
	m.mu.Unlock()
	if reports == nil {
		return errNotLeader()
	}
	if !reports.take(ctx, node, reportRate, reportBurst) {
		return connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("node %s reports more than %d changes a second: rate limit exceeded", node, reportRate))
	}
	return nil
}

// Bounds, in bytes, of what a node says that is kept as it is.
const (
	maxSaid = 1 << 10 // of a task's message, and why it has no containers; the state keeps no more
	maxWord = 64      // of a platform, a data path or a health
)

// clip is s, of so many bytes at most.
func clip(s string, most int) string {
	return strings.ToValidUTF8(s[:min(len(s), most)], "")
}

// cut is s, clipped and marked so if it is longer; the state marks it as cut, too.
func cut(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return clip(s, most) + "…"
}

// bound cuts the words and messages of a report to the length that they may have.
func bound(r *shoalv1.ReportRequest) {
	r.Platform, r.DataPath, r.ContainersWhy = cut(r.Platform, maxWord), cut(r.DataPath, maxWord), cut(r.ContainersWhy, maxSaid)
	r.EncryptsWhy = cut(r.EncryptsWhy, maxSaid)
	for _, t := range r.Tasks {
		if t != nil {
			t.Message, t.Health = cut(t.Message, maxSaid), cut(t.Health, maxWord)
		}
	}
}

// ownTasks takes what is not of the node's own tasks out of what it says. The state would
// drop it; the log would keep it. The same goes for what every node repeats to a new leader.
func (m *Manager) ownTasks(c *state.ReportTasks) {
	m.fsm.read(func(st *state.State) {
		maps.DeleteFunc(c.Tasks, func(id string, status spec.TaskStatus) bool { return !st.RunsOn(id, c.Node) || st.Knows(id, status) })
	})
}
