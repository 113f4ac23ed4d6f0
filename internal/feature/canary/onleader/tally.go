package onleader

import (
	"maps"
	"sync"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// mostPerReport bounds by how much one report makes a counter grow, so that no sum overflows.
const mostPerReport = 1 << 32

// Tally turns the totals that nodes report into what each task has counted since the last Take. A node's first total
// of a task counts nothing: it may be from before the canary, or an earlier leader has counted it. The zero value is
// ready, and safe for concurrent use.
type Tally struct {
	mu      sync.Mutex
	last    map[string]map[string]spec.CanaryCounts // by node and task
	grown   map[string]spec.CanaryCounts            // by task
	waiting map[string]report                       // by node
}

// report has the requests that were waiting on a node, by task.
type report struct {
	at    time.Time
	tasks map[string]uint64
}

// reportLife is how long a node's waiting requests count without another report.
const reportLife = 5 * time.Second

// SetWaiting takes the requests that wait for each task on a node.
func (t *Tally) SetWaiting(node string, tasks map[string]uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting = map[string]report{}
	}
	t.waiting[node] = report{time.Now(), tasks}
}

// Waiting returns the requests that wait for each task on all nodes.
func (t *Tally) Waiting() map[string]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.waiting, func(_ string, r report) bool { return time.Since(r.at) > reportLife })
	out := map[string]uint64{}
	for _, r := range t.waiting {
		for task, n := range r.tasks {
			out[task] += min(n, mostPerReport)
		}
	}
	return out
}

// Add takes a node's totals, by the task's ID. It forgets the node's other tasks.
func (t *Tally) Add(node string, totals map[string]spec.CanaryCounts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == nil {
		t.last, t.grown = map[string]map[string]spec.CanaryCounts{}, map[string]spec.CanaryCounts{}
	}
	kept := maps.Clone(totals)
	for task, now := range totals {
		was, known := t.last[node][task]
		if !known {
			continue
		}
		var more spec.CanaryCounts
		more.Requests, more.Errors = advance(&was.Requests, &was.Errors, now.Requests, now.Errors)
		more.Connections, more.Refused = advance(&was.Connections, &was.Refused, now.Connections, now.Refused)
		more.Answered, more.Unanswered = advance(&was.Answered, &was.Unanswered, now.Answered, now.Unanswered)
		kept[task], t.grown[task] = was, t.grown[task].Plus(more)
	}
	t.last[node] = kept
}

// advance moves two counters of one source to their new values, and returns by how much they grew. Zeros mean that
// the node couldn't read them. Other values that fell have begun again at 0.
func advance(a, b *uint64, nowA, nowB uint64) (moreA, moreB uint64) {
	if nowA == 0 && nowB == 0 {
		return 0, 0
	}
	if nowA < *a || nowB < *b {
		*a, *b = 0, 0
	}
	moreA, moreB = min(nowA-*a, mostPerReport), min(nowB-*b, mostPerReport)
	*a, *b = nowA, nowB
	return moreA, moreB
}

// Take returns what the tasks have counted since the last call, by their IDs.
func (t *Tally) Take() map[string]spec.CanaryCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := maps.Clone(t.grown)
	clear(t.grown)
	return out
}

// Reset forgets all totals.
func (t *Tally) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last, t.grown, t.waiting = nil, nil, nil
}
