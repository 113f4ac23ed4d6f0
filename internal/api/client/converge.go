package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/spec"
)

// convergeTimeout bounds the wait for a service of which nothing moves.
const convergeTimeout = 2 * time.Minute

// followTimeout bounds the wait for nodes to say that their kernels follow a
// change: one that hangs is for the managers to notice.
const followTimeout = 5 * time.Second

// Convergence is how far a service is on its way to what was asked for.
type Convergence struct {
	Line   string // like "web: 2/3 running, 1 to be replaced"
	Reason string // what stands in the way, on one line; "" if nothing is known to
	Done   bool   // the service is as wanted, and Converge returns
	// Busy is set while an update or a job is under way. These end by themselves, and may take long.
	Busy bool
	// Preparing is set if Reason only tells how far a node has prepared a task, as while it pulls an image.
	Preparing bool
	// Verdict says why an awaited canary was promoted. It is set once, before the update that follows.
	Verdict string
	// Faults are what nodes can't do for the service, or haven't confirmed, and what differs from the request. They are
	// told when it is done.
	Faults []*shoalv1.NodeFault
	// Away is why the managers have not been reached for some seconds. Nothing else is
	// set then, and Converge goes on.
	Away error
}

// Converge waits until a service has as many running tasks as it wants, and every
// node's kernel follows. It calls show whenever it has looked, in this goroutine. It
// fails, and says what is in the way, when an update ends otherwise than asked for, when
// another version takes the place of the one in s, when replicas are given up, or when nothing moves for two minutes.
func (c *Client) Converge(ctx context.Context, s *shoalv1.Service, show func(Convergence)) error {
	return c.converge(ctx, s, NewTracker(s), show)
}

// ConvergeReplicas is [Client.Converge] for a service that was scaled or rebalanced. Its replicas may have any version.
func (c *Client) ConvergeReplicas(ctx context.Context, s *shoalv1.Service, show func(Convergence)) error {
	return c.converge(ctx, s, newReplicasTracker(s), show)
}

func newReplicasTracker(s *shoalv1.Service) *Tracker {
	t := NewTracker(s)
	t.asked.deploys, t.asked.onlyReplicas = false, true
	return t
}

func (c *Client) converge(ctx context.Context, s *shoalv1.Service, tracker *Tracker, show func(Convergence)) error {
	name := s.GetSpec().GetName()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(convergeTimeout, cancel)
	defer patience.Stop()
	last := Convergence{Line: fmt.Sprintf("%s: 0/%d running", name, Desired(s))}
	var gone time.Time // since when nobody says how it is
	watch := c.Watch(&shoalv1.WatchRequest{Services: []string{s.Id}})
	defer watch.Close()
	for {
		now, err := watch.Next(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return last.Unfinished(name)
		case IsRetryable(err):
			// Another leader is about to come, or the agent again: it goes on.
			if gone.IsZero() {
				gone = time.Now()
			}
			if time.Since(gone) > 3*time.Second {
				show(Convergence{Away: err})
			}
			last.Reason = cmp.Or(last.Reason, Message(err))
			if !sleep.For(ctx, 200*time.Millisecond) {
				return last.Unfinished(name)
			}
			continue
		case err != nil:
			return fmt.Errorf("service %s exists, but its progress is unknown: %w", name, err)
		case len(now.GetServices()) == 0:
			return fmt.Errorf("service %s was removed in the meantime", name)
		}
		gone = time.Time{}
		if last, err = tracker.Look(now.Services[0], now.Tasks); err != nil {
			return err
		}
		if show(last); last.Done {
			return nil
		}
		if last.Busy {
			patience.Reset(convergeTimeout)
		}
	}
}

// Unfinished returns the error for a wait that ends while the service is at this point.
func (c Convergence) Unfinished(service string) error {
	text := c.Line
	if c.Reason != "" {
		text += ": " + c.Reason
	}
	return fmt.Errorf("service %s exists, but not all of its replicas run yet: %s: see 'shoal svc ps %s'", service, text, service)
}

// Tracker judges the progress of one service from successive states of it. [Client.Converge]
// uses one. Use Trackers directly to follow many services with one [Watcher].
type Tracker struct {
	back bool      // a rollback is what was asked for
	up   time.Time // since when all tasks are as wanted
	over time.Time // since when a slot is given up
	// doubted is since when all nodes follow the backends. Their faults may be the first news of one that is down.
	doubted time.Time

	canary *awaitedCanary // nil: it waits for no canary
	run    uint64         // the revision of the run that it waits for, of a job with a schedule; 0: none

	asked    asked
	absences absences
	held     heldPorts
	motion   motion
}

// NewTracker returns a Tracker that waits for the spec that s has.
func NewTracker(s *shoalv1.Service) *Tracker {
	return &Tracker{back: api.ToUpdateStatus(s.GetUpdateStatus()).Back(), asked: askedOf(s)}
}

// Look returns how far a service is, given all of its tasks. It fails if an update ended
// otherwise than asked for, if another version has taken its place, or if replicas are no longer restarted.
// Unless the service was only scaled, it also fails if another program answers at a published port.
func (t *Tracker) Look(s *shoalv1.Service, tasks []*shoalv1.Task) (Convergence, error) {
	now, err := t.look(s, tasks)
	if err != nil || t.asked.onlyReplicas {
		return now, err
	}
	return t.held.judge(s.GetSpec().GetName(), now)
}

func (t *Tracker) look(s *shoalv1.Service, tasks []*shoalv1.Task) (Convergence, error) {
	if t.canary != nil {
		now, ended, err := t.canary.look(s, tasks)
		if !ended {
			return now, err
		}
		t.canary, t.back = nil, false
		return Convergence{Line: now.Line, Busy: true, Verdict: now.Line}, nil
	}
	if len(s.GetSpec().GetBackends()) > 0 {
		return t.lookAtBackends(s, tasks)
	}
	if s.GetRuns() != nil {
		return t.lookAtRuns(s, tasks)
	}
	all := tasks
	tasks, canaries := withoutCanary(s, tasks)
	sp, update, want := s.GetSpec(), s.GetUpdateStatus(), Desired(s)
	name, stale := sp.GetName(), int(s.Stale)
	beside := t.asked.besidePausedUpdate(s, tasks)
	if beside {
		stale = 0
	}
	running, extra, rewiring, why := progress(tasks)
	tasks = ofRevision(s, tasks)
	complete := completed(tasks, sp)
	now := Convergence{Line: fmt.Sprintf("%s: %d/%d running", name, running, want), Reason: strings.Join(strings.Fields(why), " ")}
	now.Preparing = onlyPrepares(tasks)
	// A rollback that the command hasn't asked for is awaited, and reported below.
	if err := t.asked.overtaken(s); err != nil && (t.back || !api.ToUpdateStatus(update).Back()) {
		return now, err
	}
	absent := t.absences.excused(tasks)
	if t.asked.deploys && running == 0 {
		absent = nil
	}
	rests := len(resting(s, tasks))
	there := running+complete+rests+len(absent) == want
	if (spec.ServiceSpec{Mode: sp.GetMode()}).Job() {
		now.Busy = running > 0 || unhealthyStart(tasks) != nil
		there, want = s.Completed == s.ToComplete, int(s.ToComplete)
		now.Line = fmt.Sprintf("%s: %d/%d complete, %d running", name, s.Completed, want, running)
	} else if len(sp.GetAttach()) > 0 {
		there = true // whether containers run is up to their owners
		now.Line = fmt.Sprintf("%s: %d/%d attached containers take connections", name, s.Running, want)
	} else if complete > 0 {
		now.Line += fmt.Sprintf(", %d complete", complete)
	}
	leaving := leavingBackends(s)
	now.Busy = now.Busy || there && leaving > 0
	there = there && extra+stale+rewiring+canaries+leaving == 0
	for _, part := range []struct {
		n    int
		what string
	}{{rests, "between two runs"}, {stale, "to be replaced"}, {rewiring, "changing networks"}, {extra, "stopping"},
		{canaries, "of the canary changing"}, {leaving, "backends draining"}} {
		if part.n > 0 {
			now.Line += fmt.Sprintf(", %d %s", part.n, part.what)
		}
	}
	active := api.ToUpdateStatus(update).Active()
	// A leader may pause an update whose replicas end early, even if they are meant to.
	ranOnce := there && complete > 0 && complete == want && update.GetState() == spec.UpdatePaused
	excused := ranOnce || beside
	if active {
		now.Busy = now.Busy || !t.motion.stands(s, tasks)
		if there {
			now.Line += ", checking that the replicas stay up"
		}
		if update.GetState() == spec.RollbackStarted && !t.back {
			now.Line += ", " + update.GetMessage()
		}
	} else if err := updateOutcome(update, t.back || t.asked.keptByRollback(s)); err != nil && extra == 0 && !excused {
		return now, fmt.Errorf("%w (%s): see 'shoal svc ps %s'", err, now.Line, name)
	}
	if t.followed(s, &now, !active && there) {
		faults := slices.Concat(s.GetFaults(), leftBehind(s, all), t.asked.warnings(s))
		for _, a := range absent {
			faults = append(faults, &shoalv1.NodeFault{Node: a.GetName(), Message: Reason(a)})
		}
		if s.GetRestored() {
			now.Line = name + ": restored without a run"
		} else if s.GetStopped() {
			now.Line = name + ": stopped"
		}
		return Convergence{Line: now.Line, Done: true, Faults: faults}, nil
	}
	if ill := unhealthyStart(tasks); ill != nil && !now.Busy {
		return now, fmt.Errorf("service %s exists, but task %s runs without connections (%s): %s: see 'shoal svc logs %[1]s'",
			name, ill.GetName(), restartLimit(sp), oneLine(Reason(ill)))
	}
	stopped := func(t *shoalv1.Task) bool { return Ended(t) && t.Desired != spec.DesiredRunning } // its slot begins anew
	if last := givenUp(slices.DeleteFunc(tasks, stopped), want, sp); last == nil || stale+extra > 0 {
		t.over = time.Time{}
	} else if t.over.IsZero() {
		t.over = time.Now()
	} else if time.Since(t.over) > giveUpAfter {
		return now, fmt.Errorf("service %s exists, but its replicas are no longer restarted (%s): %s: task %s %s: %s: see 'shoal svc ps %s'",
			name, restartLimit(sp), now.Line, last.Name, last.GetStatus().GetState(), last.GetStatus().GetMessage(), name)
	}
	return now, nil
}

// followed reports whether a service is settled, and all nodes follow it or have had their time. It adds the others to
// the line.
func (t *Tracker) followed(s *shoalv1.Service, now *Convergence, settled bool) bool {
	if t.up.IsZero() || !settled {
		t.up = time.Now()
	}
	if settled && len(s.GetBehind()) > 0 {
		now.Line += ", waiting for the load balancers on " + strings.Join(s.GetBehind(), ", ")
		return time.Since(t.up) > followTimeout
	}
	return settled
}

// Current reports whether a task was made from the spec that its service has now. Leaders
// that tell no revisions make all tasks count.
func Current(s *shoalv1.Service, t *shoalv1.Task) bool {
	return t.Revision == s.Revision || t.Revision == 0 || s.Revision == 0
}

// ofRevision drops the ended tasks of earlier specs: their success or failure says nothing
// about the present one.
func ofRevision(s *shoalv1.Service, tasks []*shoalv1.Task) []*shoalv1.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t *shoalv1.Task) bool { return Ended(t) && !Current(s, t) })
}

// GivenUp returns the last task of each replica that has failed and is no longer restarted.
func GivenUp(s *shoalv1.Service, tasks []*shoalv1.Task) []*shoalv1.Task {
	return slices.DeleteFunc(lastRuns(ofRevision(s, tasks), s.GetSpec()), func(t *shoalv1.Task) bool {
		return t.Desired != spec.DesiredRunning
	})
}

// progress counts the tasks of a service that run as they should, those that are to end,
// and of the running ones those that are not yet on the networks that they should be on.
// why is what a task says that is to run; "" if none says anything.
func progress(tasks []*shoalv1.Task) (running, extra, rewiring int, why string) {
	held := ""
	for _, t := range tasks {
		st := t.GetStatus()
		switch {
		case t.Desired == spec.DesiredRunning && st.GetState() == spec.TaskRunning.String():
			running++
			// An attached container either listens or says that it doesn't.
			if !wired(t) || t.GetSpec().GetOwner() != nil && !st.GetListened() && st.GetMessage() == "" {
				rewiring++
			}
		case t.Desired != spec.DesiredRunning && !Ended(t):
			extra++
		}
		if t.GetHeld() != "" {
			held = fmt.Sprintf("%s: %s", t.GetName(), Reason(t))
		} else if st.GetMessage() != "" && t.Desired == spec.DesiredRunning {
			why = fmt.Sprintf("%s: %s: %s", t.Name, st.GetState(), findings.Message(t))
		}
	}
	return running, extra, rewiring, strings.Trim(why+"; "+held, "; ")
}

// onlyPrepares reports whether some tasks have a message, and each of these is about a step of the task's preparation.
func onlyPrepares(tasks []*shoalv1.Task) (found bool) {
	for _, t := range tasks {
		if t.GetHeld() == "" && (t.GetStatus().GetMessage() == "" || t.Desired != spec.DesiredRunning) {
			continue
		}
		if t.GetHeld() != "" || t.GetStatus().GetState() != spec.TaskPreparing.String() || causeof.Task(t).Code != cause.Progress {
			return false
		}
		found = true
	}
	return found
}

// giveUpAfter is how long a slot must look given up: its next task may be on its way.
const giveUpAfter = time.Second

// slots are the newest task of each slot, and whether one lives there.
func slots(tasks []*shoalv1.Task) (newest map[int32]*shoalv1.Task, live map[int32]bool) {
	newest, live = map[int32]*shoalv1.Task{}, map[int32]bool{}
	for _, t := range tasks {
		live[t.Slot] = live[t.Slot] || !Ended(t)
		if n := newest[t.Slot]; n == nil || t.CreatedMs > n.CreatedMs || t.CreatedMs == n.CreatedMs && t.Attempt > n.Attempt {
			newest[t.Slot] = t
		}
	}
	return newest, live
}

// completed counts the slots whose program came to its end in good order and is not
// started again, as the restart condition wants it.
func completed(tasks []*shoalv1.Task, sp *shoalv1.ServiceSpec) (n int) {
	newest, live := slots(tasks)
	for slot, t := range newest {
		if !live[slot] && t.Desired == spec.DesiredRunning && endsWell(t, sp) {
			n++
		}
	}
	return n
}

// endsWell tells whether a task has completed where that is the end of its slot.
func endsWell(t *shoalv1.Task, sp *shoalv1.ServiceSpec) bool {
	v := spec.ServiceSpec{Mode: sp.GetMode(), RestartCondition: sp.GetRestartCondition()}
	return t.GetStatus().GetState() == spec.TaskComplete.String() && !v.Restarts(spec.TaskComplete)
}

// givenUp is the last task of a slot that gets no other, as it has had its limit of
// runs and none is live; nil if there is no such slot, or if as many others as are
// wanted live: it is one that scale took away. A limit of 0 is none.
func givenUp(tasks []*shoalv1.Task, want int, sp *shoalv1.ServiceSpec) *shoalv1.Task {
	_, live := slots(tasks)
	for _, l := range live {
		if l {
			want--
		}
	}
	if last := lastRuns(tasks, sp); want > 0 && len(last) > 0 {
		return last[0]
	}
	return nil
}

// lastRuns returns the newest task of each slot that has had its limit of runs.
func lastRuns(tasks []*shoalv1.Task, sp *shoalv1.ServiceSpec) (out []*shoalv1.Task) {
	limit := int(sp.GetRestartMax())
	newest, live := slots(tasks)
	for _, slot := range slices.Sorted(maps.Keys(newest)) {
		t := newest[slot]
		over := limit > 0 && int(t.Attempt) >= limit || sp.GetRestartCondition() == spec.RestartNone && t.GetStatus().GetState() == spec.TaskFailed.String()
		if over && !live[slot] && !endsWell(t, sp) {
			out = append(out, t)
		}
	}
	return out
}

// updateOutcome is what has become of an update that is over: an error of one that did not
// come to its end, or came to another's.
func updateOutcome(u *shoalv1.UpdateStatus, manual bool) error {
	msg := u.GetMessage()
	switch u.GetState() {
	case spec.UpdatePaused:
		return fmt.Errorf("service update paused: %s", strings.TrimPrefix(msg, "update paused"+": "))
	case spec.RollbackPaused:
		return fmt.Errorf("service rollback paused: %s", strings.TrimPrefix(msg, "rollback paused"+": "))
	case spec.RollbackCompleted:
		if why := LastFailure(u); why != "" {
			msg += "; last failure: " + why
		}
		if !manual {
			return fmt.Errorf("service rolled back: %s", msg)
		}
	}
	return nil
}

// LastFailure returns why a replica failed before or during a rollback that has completed; "" if none did.
func LastFailure(u *shoalv1.UpdateStatus) string {
	if u.GetState() != spec.RollbackCompleted {
		return ""
	}
	return oneLine(cause.Headline(api.ToCause(u.GetCause())))
}

// wired tells whether a task's node has connected and disconnected it as it was
// told to.
func wired(t *shoalv1.Task) bool {
	return !slices.ContainsFunc(t.Attachments, func(a *shoalv1.Attachment) bool {
		return a.Leaving != 0 || a.Joined > t.GetStatus().GetWired()
	})
}

// Desired is how many tasks a service should have now.
func Desired(s *shoalv1.Service) int {
	if s.GetRestored() || s.GetStopped() {
		return 0
	}
	if cmp.Or(s.GetSpec().GetMode(), spec.ModeReplicated) == spec.ModeReplicated && len(s.GetSpec().GetAttach())+len(s.GetSpec().GetBackends()) == 0 {
		return int(s.GetSpec().GetReplicas())
	}
	return int(s.GetDesired())
}
