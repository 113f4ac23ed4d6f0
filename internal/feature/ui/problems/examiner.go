package problems

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// examineRate bounds the nodes that start doctor each second. Half of it goes to nodes
	// with findings first, so that these disappear soon after they are mended.
	examineRate = 10
	examineTick = 150 * time.Millisecond // how often due nodes are looked for
	examineWait = 10 * time.Second
	maxFindings = 50 // of one node
	// The checks of all objects run at most so often, and for one part in objectsShare of the time.
	objectsEvery = 20 * time.Second
	objectsShare = 100
)

// objectChecks are about the managers' lists, and so the same on every manager.
var objectChecks = []string{"names", "rules"}

// patient is a node that doctor examines.
type patient struct {
	id, name string
	asked    time.Time
	busy     bool
	answered bool
	checks   []*check
}

// Examiner runs doctor on all nodes in turn.
type Examiner struct {
	Client *client.Client
	Every  time.Duration // between two runs on one node, at least

	mu       sync.Mutex
	patients map[string]*patient // by ID
	objects  []*check
}

// Admit sets the nodes to examine: their names by ID.
func (e *Examiner) Admit(names map[string]string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	next := map[string]*patient{}
	for id, name := range names {
		next[id] = cmp.Or(e.patients[id], &patient{id: id})
		next[id].name = name
	}
	e.patients = next
}

// due returns the nodes to ask in this second, and marks them as busy.
func (e *Examiner) due(now time.Time) []*patient {
	e.mu.Lock()
	defer e.mu.Unlock()
	var waiting, out []*patient
	for _, p := range e.patients {
		if now.Sub(p.asked) >= e.Every {
			waiting = append(waiting, p)
		}
	}
	slices.SortFunc(waiting, func(a, b *patient) int { return a.asked.Compare(b.asked) })
	pick := func(limit, leastFindings int) {
		for _, p := range waiting {
			if len(out) < limit && !p.busy && len(p.checks) >= leastFindings {
				p.busy, p.asked = true, now
				out = append(out, p)
			}
		}
	}
	pick(examineRate/2, 1)
	pick(examineRate, 0)
	return out
}

// Run examines the nodes until ctx ends.
func (e *Examiner) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for wait := examineTick; sleep.For(ctx, wait); {
		due := e.due(time.Now())
		for _, p := range due {
			wg.Go(func() { e.examine(ctx, p) })
		}
		wait = max(examineTick, time.Duration(len(due))*time.Second/examineRate)
	}
}

func (e *Examiner) examine(ctx context.Context, p *patient) {
	ctx, cancel := context.WithTimeout(ctx, examineWait)
	defer cancel()
	resp, err := e.Client.Node.Examine(rpc.OnNode(ctx, p.id), &shoalv1.DoctorRequest{})
	e.mu.Lock()
	defer e.mu.Unlock()
	if p.busy, p.answered, p.checks = false, err == nil, nil; err == nil {
		p.checks = slices.Clone(client.ByCause(resp.Checks)[:min(len(resp.Checks), maxFindings)])
	} else if code := connect.CodeOf(err); code == connect.CodeUnavailable || code == connect.CodeDeadlineExceeded {
		p.checks = []*check{Unreachable}
	}
}

// RunOnObjects checks the managers' lists until ctx ends.
func (e *Examiner) RunOnObjects(ctx context.Context) {
	for wait := time.Duration(0); sleep.For(ctx, wait); {
		began := time.Now()
		callCtx, cancel := context.WithTimeout(ctx, examineWait)
		resp, err := e.Client.Local.Doctor(callCtx, &shoalv1.DoctorRequest{})
		cancel()
		if err == nil {
			e.mu.Lock()
			e.objects = slices.DeleteFunc(resp.Checks, func(c *check) bool { return !slices.Contains(objectChecks, c.Name) })
			e.mu.Unlock()
		}
		wait = min(max(objectsEvery, objectsShare*time.Since(began)), 2*time.Minute)
	}
}

// Findings returns the warnings and problems, sorted by node, and how many nodes have answered.
func (e *Examiner) Findings() (out []Finding, examined int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	add := func(node string, checks []*check) {
		for _, c := range checks {
			if c.Status == LevelError || c.Status == LevelWarn {
				out = append(out, Found(node, c))
			}
		}
	}
	add("", e.objects)
	for _, p := range e.patients {
		if add(p.name, p.checks); p.answered {
			examined++
		}
	}
	slices.SortStableFunc(out, ByNode)
	return out, examined
}

// Answered reports whether the node with an ID has answered when it was last examined.
func (e *Examiner) Answered(id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.patients[id] != nil && e.patients[id].answered
}
