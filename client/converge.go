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
	"github.com/shoalnet/shoal/internal/sleep"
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
	// Faults are what nodes can't do for the service. They are told when it is done.
	Faults []*shoalv1.NodeFault
	// Away is why the managers have not been reached for some seconds. Nothing else is
	// set then, and Converge goes on.
	Away error
}

// Converge waits until a service has as many running tasks as it wants, and every
// node's kernel follows. It calls show whenever it has looked, in this goroutine. It
// fails, and says what is in the way, when an update ends otherwise than asked for, when
// replicas are given up, or when nothing moves for two minutes.
func (c *Client) Converge(ctx context.Context, s *shoalv1.Service, show func(Convergence)) error {
	name, want := s.GetSpec().GetName(), int(s.GetSpec().GetReplicas())
	manual := s.GetUpdateStatus().GetState() == spec.RollbackStarted
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// An update comes to its end by itself, after delays that may be long.
	patience := time.AfterFunc(convergeTimeout, cancel)
	defer patience.Stop()
	var update *shoalv1.UpdateStatus
	why := ""
	var up time.Time   // since when all tasks are as wanted
	var over time.Time // since when a slot is given up
	var gone time.Time // since when nobody says how it is
	watch := c.Watch(&shoalv1.WatchRequest{Services: []string{s.Id}})
	defer watch.Close()
	for {
		now, err := watch.Next(ctx)
		tasks := now.GetTasks()
		if err == nil {
			why = ""
		}
		running, extra, rewiring, reason := progress(tasks)
		why = cmp.Or(reason, why)
		stale, done, todo, serving := 0, 0, 0, 0
		var behind []string
		var faults []*shoalv1.NodeFault
		if svcs := now.GetServices(); len(svcs) > 0 {
			stale, behind, faults = int(svcs[0].Stale), svcs[0].Behind, svcs[0].Faults
			update, want = svcs[0].UpdateStatus, Desired(svcs[0])
			done, todo, serving = int(svcs[0].Completed), int(svcs[0].ToComplete), int(svcs[0].Running)
		} else if err == nil {
			return fmt.Errorf("service %s was removed in the meantime", name)
		}
		if err != nil && ctx.Err() == nil {
			if !IsRetryable(err) {
				return fmt.Errorf("service %s exists, but its progress is unknown: %w", name, err)
			}
			// Another leader is about to come, or the agent again: it goes on.
			if gone.IsZero() {
				gone = time.Now()
			}
			if time.Since(gone) > 3*time.Second {
				show(Convergence{Away: err})
			}
			sleep.For(ctx, 200*time.Millisecond)
			if ctx.Err() == nil {
				continue
			}
			why = cmp.Or(why, Message(err))
		}
		gone = time.Time{}
		line := fmt.Sprintf("%s: %d/%d running", name, running, want)
		complete := completed(tasks, s.GetSpec())
		there := running+complete == want
		if (spec.ServiceSpec{Mode: s.GetSpec().GetMode()}).Job() {
			// It may take long, and what ran before a change does not count.
			if running > 0 {
				patience.Reset(convergeTimeout)
			}
			there, want = done == todo, todo
			line = fmt.Sprintf("%s: %d/%d complete, %d running", name, done, todo, running)
		} else if len(s.GetSpec().GetAttach()) > 0 {
			there = true // whether containers run is up to their owners
			line = fmt.Sprintf("%s: %d/%d attached containers take connections", name, serving, want)
		} else if complete > 0 {
			line += fmt.Sprintf(", %d complete", complete)
		}
		there = there && extra+stale+rewiring == 0
		for _, part := range []struct {
			n    int
			what string
		}{{stale, "to be replaced"}, {rewiring, "being rewired"}, {extra, "stopping"}} {
			if part.n > 0 {
				line += fmt.Sprintf(", %d %s", part.n, part.what)
			}
		}
		active := api.ToUpdateStatus(update).Active()
		if active {
			patience.Reset(convergeTimeout)
			if there {
				line += ", being watched"
			}
			if update.GetState() == spec.RollbackStarted && !manual {
				line += ", " + update.GetMessage()
			}
		} else if oerr := updateOutcome(update, manual); err == nil && oerr != nil && extra == 0 {
			return fmt.Errorf("%w (%s): see 'shoal svc ps %s'", oerr, line, name)
		}
		settled := err == nil && !active && there
		if up.IsZero() || !settled {
			up = time.Now()
		}
		if settled && len(behind) > 0 {
			line += ", not followed yet by " + strings.Join(behind, ", ")
			settled = time.Since(up) > followTimeout
		}
		if settled {
			show(Convergence{Line: line, Done: true, Faults: faults})
			return nil
		}
		if t := givenUp(tasks, want, s.GetSpec()); t == nil || err != nil || stale+extra > 0 {
			over = time.Time{}
		} else if over.IsZero() {
			over = time.Now()
		} else if time.Since(over) > giveUpAfter {
			limit := fmt.Sprintf("--restart-max-attempts %d", s.GetSpec().GetRestartMax())
			if c := s.GetSpec().GetRestartCondition(); c == spec.RestartNone {
				limit = "--restart-condition " + c
			}
			return fmt.Errorf("service %s exists, but its replicas are no longer restarted (%s): %s: task %s %s: %s: see 'shoal svc ps %s'",
				name, limit, line, t.Name, t.GetStatus().GetState(), t.GetStatus().GetMessage(), name)
		}
		if err == nil {
			show(Convergence{Line: line, Reason: strings.Join(strings.Fields(why), " ")})
		}
		if ctx.Err() != nil {
			err := fmt.Errorf("service %s exists, but not all of its replicas run yet: %s", name, line)
			if why != "" {
				err = fmt.Errorf("%w: %s", err, why)
			}
			return fmt.Errorf("%w: see 'shoal svc ps %s'", err, name)
		}
	}
}

// progress counts the tasks of a service that run as they should, those that are to end,
// and of the running ones those that are not yet on the networks that they should be on.
// why is what a task says that is to run; "" if none says anything.
func progress(tasks []*shoalv1.Task) (running, extra, rewiring int, why string) {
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
		if st.GetMessage() != "" && t.Desired == spec.DesiredRunning {
			why = fmt.Sprintf("%s: %s: %s", t.Name, st.GetState(), st.GetMessage())
		}
	}
	return running, extra, rewiring, why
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
	limit := int(sp.GetRestartMax())
	newest, live := slots(tasks)
	for _, l := range live {
		if l {
			want--
		}
	}
	if want <= 0 {
		return nil
	}
	for _, slot := range slices.Sorted(maps.Keys(newest)) {
		t := newest[slot]
		over := limit > 0 && int(t.Attempt) >= limit || sp.GetRestartCondition() == spec.RestartNone && t.GetStatus().GetState() == spec.TaskFailed.String()
		if over && !live[slot] && !endsWell(t, sp) {
			return t
		}
	}
	return nil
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
		if !manual {
			return fmt.Errorf("service rolled back: %s", msg)
		}
	}
	return nil
}

// wired tells whether a task's node has connected and disconnected it as it was
// told to.
func wired(t *shoalv1.Task) bool {
	return !slices.ContainsFunc(t.Attachments, func(a *shoalv1.Attachment) bool {
		return a.Leaving != 0 || a.Joined > t.GetStatus().GetWired()
	})
}

// Desired is how many tasks a service should have now. Leaders of before there were
// modes do not say.
func Desired(s *shoalv1.Service) int {
	if cmp.Or(s.GetSpec().GetMode(), spec.ModeReplicated) == spec.ModeReplicated && len(s.GetSpec().GetAttach()) == 0 {
		return int(s.GetSpec().GetReplicas())
	}
	return int(s.GetDesired())
}
