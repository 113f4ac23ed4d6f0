package leader

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Budget of the reports of a node that change something, each of which goes through raft
// and then to all managers' disks. An agent that has hundreds of tasks to start folds what
// it has to say while it waits; only one that is not ours goes on at more than this.
const (
	ReportRate  = 20 // a second
	ReportBurst = 200
	reportWait  = 5 * time.Second // that what is over it is held up, before it is refused
)

// Budgets limit how fast each node may change something. The zero value is ready.
type Budgets struct {
	mu sync.Mutex
	of map[string]*rate.Limiter // by node
}

// Take waits for one change of a node's budget, and reports whether it came in time.
func (b *Budgets) Take(ctx context.Context, node string, perSecond rate.Limit, burst int) bool {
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
