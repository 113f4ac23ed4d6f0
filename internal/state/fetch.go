package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// A replica that has to stop before its successor starts does so only when the successor's node has the image.

// fetchRetry is the wait before a node tries to get an image again, in milliseconds.
const fetchRetry = 10_000

// imageFetch has a node get the image of a task that has no node yet.
type imageFetch struct {
	Task string `json:"task,omitempty" level:"22"` // ID
	Node string `json:"node,omitempty" level:"22"` // ID
	Done bool   `json:"done,omitempty" level:"22"`
	// Failure is that of the last try. Failed is its time in Unix milliseconds, and 0 during a try.
	Failure string `json:"failure,omitempty" level:"22"`
	Failed  int64  `json:"failed,omitempty" level:"22"`
}

// ReportImage is a node's word that it has got the image of a pending task, or can't.
type ReportImage struct {
	Node    string `json:"node,omitempty" level:"22"` // ID
	Task    string `json:"task,omitempty" level:"22"` // ID
	Failure string `json:"failure,omitempty" level:"22"`
	Now     int64  `json:"now,omitempty" level:"22"` // Unix milliseconds, the leader's clock
}

// fetches has the imageFetch of each task, by its ID.
type fetches map[string]imageFetch

func (fs fetches) begin(task, node string) {
	fs[task] = imageFetch{Task: task, Node: node, Failure: fs[task].Failure}
}

// runs reports whether a node is to get a task's image now.
func (fs fetches) runs(task, node string) bool {
	f, ok := fs[task]
	return ok && f.Node == node && !f.Done && f.Failed == 0
}

func (fs fetches) report(c *ReportImage) Result {
	if !fs.runs(c.Task, c.Node) {
		return Result{}
	}
	f := imageFetch{Task: c.Task, Node: c.Node, Done: c.Failure == ""}
	if !f.Done {
		f.Failure, f.Failed = strings.ToValidUTF8(c.Failure[:min(len(c.Failure), maxMessage)], ""), max(c.Now, 1)
	}
	fs[c.Task] = f
	return Result{}
}

// failed reports whether a task's node can't get its image, and the task's cause says so.
func (fs fetches) failed(t *task) bool {
	return fs[t.ID].Failure != "" && t.why().Code == cause.NoImage
}

// awaitsImage reports whether a task has no node because the last plan had it wait for its image.
func awaitsImage(t *task) bool {
	code := t.why().Code
	return t.Node == "" && (code == cause.Progress || code == cause.NoImage)
}

func (fs fetches) snapshot() []imageFetch {
	return slices.SortedFunc(maps.Values(fs), func(a, b imageFetch) int { return cmp.Compare(a.Task, b.Task) })
}

func (fs fetches) restore(in []imageFetch, tasks map[string]*task) error {
	for _, f := range in {
		if tasks[f.Task] == nil {
			return fmt.Errorf("a node gets the image of task %s, which does not exist", f.Task)
		}
		fs[f.Task] = f
	}
	return nil
}

// Fetch is an image that a node is to get for a task.
type Fetch struct {
	Task string // ID
	spec.Container
}

// Fetches returns the images that a node is to get now, by the IDs of their tasks.
func (q Data) Fetches(node string) (out []Fetch) {
	for id := range q.p.s.fetches {
		if q.p.s.fetches.runs(id, node) {
			out = append(out, Fetch{id, q.p.s.tasks[id].Spec.Container})
		}
	}
	slices.SortFunc(out, func(a, b Fetch) int { return cmp.Compare(a.Task, b.Task) })
	return out
}

// nextNode returns the node that would get a slot's next task once the old one has stopped. It returns nil if the old
// task need not wait for an image.
func (p *planner) nextNode(sv *servicePlan, sp *slotPlan) *node {
	if sv.v.Spec.Task.Image == "" || !p.serves(sp.stale) || p.s.volumes.evicted(sp.stale) {
		return nil
	}
	p.prepare(sv)
	if !sv.targets.has(sp.slot) { // otherwise the old task's load is on the target already
		old := p.idx[sp.stale.Node]
		p.total[old]--
		defer func() { p.total[old]++ }()
	}
	sv.without = sp.stale
	i, _ := p.pickFor(sv, sp.slot)
	sv.without = nil
	if i < 0 {
		return nil
	}
	return p.nodes[i]
}

// hasImage reports whether a node can start a service's task without a pull.
func (v *service) hasImage(n *node) bool {
	c := v.Spec.Task.Container
	return c.Pull != spec.PullAlways &&
		slices.ContainsFunc(v.tasks, func(t *task) bool { return t.Node == n.ID && running(t) && t.Spec.Image == c.Image })
}

// needsFetch reports whether a slot needs a fetch before its old task stops. next is the result of nextNode.
func (v *service) needsFetch(next *node) bool {
	return next != nil && (!v.Spec.Global() || !v.hasImage(next))
}

// imageWait has a node get the image of a slot's pending task, and returns why the old task runs on. Its Code is empty
// if that task may stop. A node that has the image is asked too, without a wait: the fetch makes it the slot's target.
func (p *planner) imageWait(sv *servicePlan, sp *slotPlan) spec.Cause {
	t := sp.best
	f := p.s.fetches[t.ID]
	target := p.nextNode(sv, sp)
	// A replica whose node no longer meets the constraints stops also if its successor will fail.
	unwelcome := !p.s.drained(sp.stale) && !p.stays(sv, sp.stale)
	if target == nil || f.Failure != "" && unwelcome {
		return spec.Cause{}
	}
	again := target.ID != f.Node
	if f.Failed != 0 {
		until, past := p.past(f.Failed, fetchRetry)
		asked := p.s.nodes[f.Node]
		again = past || !isReady(asked) || !asked.Containers || sv.v.hasImage(target)
		if !again {
			p.again(until + 1)
		}
	}
	if i, ok := p.idx[f.Node]; again && ok && f.Failure != "" { // another node may be able to get it
		sv.fails[i] = max(sv.fails[i], failMost)
		if target = p.nextNode(sv, sp); target == nil {
			return spec.Cause{}
		}
	}
	if again {
		p.op(ScheduleOp{Kind: OpFetch, Task: t.ID, Version: t.Version, Node: target.ID})
		sv.targets.set(sp.slot, p.idx[sp.stale.Node], p.idx[target.ID])
	}
	switch {
	case f.Done && !again || sv.v.hasImage(target):
		return spec.Cause{}
	case f.Failure != "":
		return cause.New(cause.NoImage, cause.Detail, f.Failure)
	}
	return cause.Progressf("waits until %s has its image", target.Name)
}
