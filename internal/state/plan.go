package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// planner is one run of Plan.
type planner struct {
	s        *State
	now      int64
	ops      []ScheduleOp
	next     int64
	nodes    []*node // by ID
	idx      map[string]int
	total    []int // tasks by node; made when first needed
	lost     map[*task]bool
	room     map[string]*room // by network; made when first needed
	reserved []reservation    // by node; made when first needed
	// claimed are the ports (mode host) of what this plan puts on a node.
	claimed map[int][]spec.Port
	slots   []slotPlan          // of the service at hand; kept for its memory
	hosts   map[*network][]bool // see hosting; nil: tasks are only spread
	claims  map[string]int      // by volume: the node of a task that this plan places with it
	booked  map[booking]int     // the node of each
	// watchful is set if the service at hand waits for the tasks of other services.
	watchful bool
}

// reservation is what tasks are promised of their node.
type reservation struct{ nanoCPUs, memory int64 }

func (r *reservation) add(o reservation) {
	r.nanoCPUs += o.nanoCPUs
	r.memory += o.memory
}

func reservationOf(r spec.Resources) reservation {
	return reservation{r.ReserveNanoCPUs, r.ReserveMemory}
}

// Reserved returns what the tasks of a node have reserved.
func (s *State) Reserved(node string) (nanoCPUs, memory int64) {
	var sum reservation
	if n := s.nodes[node]; n != nil {
		for _, t := range n.tasks {
			if t.Live() {
				sum.add(reservationOf(t.Spec.Resources))
			}
		}
	}
	return sum.nanoCPUs, sum.memory
}

type room struct {
	free int
	err  error // why none is
}

func newPlanner(s *State, now int64) *planner {
	return &planner{s: s, now: now, nodes: s.order, idx: s.position, lost: map[*task]bool{}, room: map[string]*room{}, claimed: map[int][]spec.Port{}}
}

// remove gives a slot up.
func (p *planner) remove(sv *servicePlan, sp *slotPlan) {
	sp.gone = true
	p.op(ScheduleOp{Kind: OpRemove, Service: sv.v.ID, ServiceVersion: sv.v.Version, Slot: sp.slot,
		Canary: sv.v.isCanary})
}

// op adds an operation. Unless that has a message, it gets the text of its cause.
func (p *planner) op(o ScheduleOp) {
	o.Message = cmp.Or(o.Message, cause.Text(o.Cause))
	p.ops = append(p.ops, o)
}

func (p *planner) full() bool { return len(p.ops) >= maxOps }

// again asks for another plan at the given time.
func (p *planner) again(at int64) {
	if p.next == 0 || at < p.next {
		p.next = at
	}
}

// loseTasks marks what runs on nodes that are down.
func (p *planner) loseTasks() {
	for _, n := range p.nodes {
		if n.Status != spec.NodeDown || n.unended == 0 && !n.uncounted {
			continue
		}
		var ts []*task
		for _, t := range n.tasks {
			if !t.Status.State.Ended() {
				ts = append(ts, t)
			}
		}
		slices.SortFunc(ts, func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
		for _, t := range ts {
			p.lost[t] = true
			p.op(ScheduleOp{Kind: OpLost, Task: t.ID, Version: t.Version})
		}
	}
}

// servicePlan is what is known of the service at hand.
type servicePlan struct {
	v             *service // nil: of a standalone task
	rules         []rule
	nets          []spec.NetworkAttachment
	ports         []spec.Port // that a task publishes on its node
	fits          []bool      // by node: meets the rules; nil: there are none
	stay          []bool      // by node: meets those that don't lapse; nil: there are no rules
	counts        []int       // by node: tasks that will stay; made when first needed
	fails         []int       // by node: recent failures
	unmet         string      // a rule that no node meets
	noMatch       spec.Cause  // what is said if there is such a rule; made when first needed
	ready         bool        // counts and fails are made
	started       int         // slots on their way to the current template
	up            updater
	down          []outage // see [planner.down]
	counted       bool     // down is made
	held          bool     // a pending task says what the budget waits for
	missing       bool     // there are to be more slots
	without       *task    // pick looks as if this one were gone
	replaces      *task    // runs in the slot that pick looks for a node for; see [planner.worse]
	onlyReachable bool     // no node takes a task that is cut off
	// only replaces the check whether a node takes new tasks; nil: the ready and active nodes do.
	only   func(node int) bool
	mode   mode
	home   int     // of the slot that pick looks for a node for, see mode
	here   []int   // by node: tasks that have not ended; made with counts, where they are limited
	groups [][]int // by preference and node, numbers less than there are nodes: which value of its label a node has

	targets targets // the nodes that get the images of pending tasks; made with counts
	target  *node   // the target of the slot that pick looks for a node for, or nil
	pace    *pace   // made when first needed
}

// slotPlan is what is known of one active slot.
type slotPlan struct {
	slot  int
	best  *task   // the one that is to stay
	stale *task   // the best of those that are to be replaced
	drop  []*task // others that run or will
	last  *task   // the newest that has ended and was not replaced
	over  []*task // all that have ended and are still wanted
	gone  bool    // scaled down
	// ending: a task that was stopped has not let go of its addresses yet, which
	// the slot's next one may be waiting for
	ending bool
	begun  bool // counted as being replaced
	failed bool // its replacement failed, in the eyes of the update
	// excused: the update's settings let it go on over that failure, so the budget doesn't count it
	excused bool
	asleep  bool // its node is away, or takes nothing: nothing is decided for it
}

// service plans for one service: its mode decides which slots there are, the updater
// what runs in each.
func (p *planner) service(v *service) {
	sv := p.known(v)
	p.gather(sv)
	sv.mode.shrink(p, sv)
	for i := range p.slots {
		p.slots[i].asleep = sv.mode.asleep(p, &p.slots[i])
	}
	if v.dormant() {
		p.endRun(sv)
		p.completeUpdate(sv)
		return
	}
	if v.Spec.Job() {
		p.job(sv)
		p.completeUpdate(sv)
		return
	}
	if p.recall(sv) {
		return
	}
	sv.missing = sv.mode.missing(p, sv)
	if !p.update(sv) {
		return
	}
	if previous := v.previousVersion(); previous != nil && sv.missing && !v.Spec.Global() {
		p.growPaused(previous)
	} else {
		sv.mode.grow(p, sv)
	}
}

// known is what a service's rules make of the nodes.
func (p *planner) known(v *service) *servicePlan {
	sv := &servicePlan{v: v, nets: v.Spec.Networks, mode: modeOf(v.Spec), home: anywhere}
	sv.rules, sv.ports = p.s.rulesOf(v), HostPorts(v.Service)
	p.match(sv)
	return sv
}

// gather finds the active slots, and what is in them.
func (p *planner) gather(sv *servicePlan) {
	v := sv.v
	p.slots = p.slots[:0]
	for i := 0; i < len(v.tasks); {
		sp := slotPlan{slot: v.tasks[i].Slot}
		active := false
		for ; i < len(v.tasks) && v.tasks[i].Slot == sp.slot; i++ {
			t := v.tasks[i]
			if t.Desired != spec.DesiredRunning {
				sp.ending = sp.ending || (p.s.mayRun(t) && t.Status.State != spec.TaskLost)
				continue
			}
			active = true
			if t.Status.State.Ended() || (len(p.lost) > 0 && p.lost[t]) {
				sp.last = t
				if t.Status.State.Ended() {
					sp.over = append(sp.over, t)
				}
				continue
			}
			keep := &sp.best
			if t.rev != v.rev || p.displaced(sv, t) {
				keep = &sp.stale
			}
			if *keep == nil {
				*keep = t
			} else if rank(t) > rank(*keep) {
				sp.drop = append(sp.drop, *keep)
				*keep = t
			} else {
				sp.drop = append(sp.drop, t)
			}
		}
		if active {
			p.slots = append(p.slots, sp)
		}
	}
}

// displaced reports whether a task is to be replaced because of its node. A job's task runs to its end where it is.
func (p *planner) displaced(sv *servicePlan, t *task) bool {
	if sv.v.Spec.Job() {
		return p.s.mustStop(t)
	}
	return !p.stays(sv, t)
}

// rank orders the tasks of a slot by how much they are worth keeping.
func rank(t *task) int {
	switch t.Status.State {
	case spec.TaskRunning:
		return 100
	case spec.TaskStopping:
		return 0
	}
	return 1 + int(t.Status.State)
}

func running(t *task) bool { return t != nil && t.Status.State == spec.TaskRunning }

func (p *planner) stop(t *task, by string) {
	p.op(ScheduleOp{Kind: OpStop, Task: t.ID, Version: t.Version, By: by})
}

// restart tells whether and from when on an ended task is to be replaced.
func (p *planner) restart(v *service, last *task) (attempt int, at int64, ok bool) {
	switch {
	case last.rev != v.rev:
		return 0, 0, true
	case last.neverStarted():
		return last.Attempt, 0, true
	case !v.Spec.Restarts(last.Status.State):
		return 0, 0, false
	case last.Status.State == spec.TaskLost || last.was != 0 || p.lost[last] || last.Status.Cause.Code == cause.NodeRestarted:
		return last.Attempt, 0, true // the node's end, not the program's
	}
	attempt = last.Attempt + 1
	if last.started > 0 && last.ended-last.started >= v.successAfter() {
		attempt = 1
	}
	if v.Spec.RestartMax > 0 && attempt > v.Spec.RestartMax {
		return 0, 0, false
	}
	delay := v.Spec.RestartWaitAfter(last.Status.State, attempt).Milliseconds()
	// The end was noted by the clock of a leader, perhaps another one's, that may have
	// been hours ahead: nobody waits longer than the delay itself.
	return attempt, min(last.ended+delay, p.now+delay), true
}

// successAfter is how long a run lasts that counts as a success, in milliseconds.
func (v *service) successAfter() int64 {
	if w := v.Spec.RestartWindow.Milliseconds(); w > 0 {
		return w
	}
	if v.Runs != nil {
		return math.MaxInt64 // or a run that fails late would be retried for ever
	}
	return longRun
}

// recent tells whether a failure counts against its node. One that lies ahead was noted
// by a clock that was wrong.
func recent(now, ended int64) bool { return ended <= now && now-ended < failWindow }

// restartDelay is the wait before a restart, in milliseconds.
func restartDelay(v *service, attempt int) int64 {
	return v.Spec.RestartWait(attempt).Milliseconds()
}

// waits tells whether a pending task has to wait for its time. A time that is further
// away than its delay is of a clock that was ahead, and no reason to wait.
func (p *planner) waits(v *service, t *task) bool {
	return t.NotBefore > p.now && t.NotBefore-p.now <= restartDelay(v, t.Attempt)
}

// creation is the operation that makes a task for a slot.
func (p *planner) creation(sv *servicePlan, slot, attempt int) ScheduleOp {
	return ScheduleOp{Kind: OpCreate, Task: sv.v.tagged(p.newID(sv.v, slot)), Service: sv.v.ID,
		ServiceVersion: sv.v.Version, Slot: slot, Attempt: attempt, Canary: sv.v.isCanary}
}

// create makes a task for a slot, with a node if it may start now and one fits; it
// tells whether one does.
func (p *planner) create(sv *servicePlan, slot, attempt int, at int64, last *task) bool {
	o := p.creation(sv, slot, attempt)
	if at > p.now {
		o.NotBefore = at
		restart := []string{cause.Restart, strconv.Itoa(attempt), cause.Delay, milliseconds(at - p.now)}
		o.Cause = cause.New(cause.Other, restart...)
		if last != nil && last.Status.Message != "" {
			// The reason first: the rest may be cut off.
			o.Message = last.Status.Message + "; " + cause.Text(o.Cause)
			o.Cause = cause.With(last.why(), restart...)
		}
		p.again(at)
	} else if p.s.occupied(sv.v, slot, nil) || p.runsAlone(sv.v, slot) {
		o.Cause = afterOld
	} else if i, why := p.find(sv, slot); i >= 0 {
		o.Node = p.nodes[i].ID
	} else {
		o.Cause = why
	}
	p.op(o)
	return o.Node != ""
}

// newID makes an ID that is new, and the same for the same state.
func (p *planner) newID(v *service, slot int) string {
	h := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d/%d/%d", p.s.cluster.ID, v.ID, slot, p.s.index, len(p.ops)))
	return strings.ToLower(base32.StdEncoding.EncodeToString(h[:10]))[:spec.IDLen]
}

func milliseconds(ms int64) string {
	if ms < 1000 {
		return fmt.Sprintf("%d ms", ms)
	}
	return fmt.Sprintf("%.1f s", float64(ms)/1000)
}
