package rollout

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

const (
	// stallTimeout bounds the wait for a service that makes no progress.
	stallTimeout = 2 * time.Minute
	// startTimeout bounds the wait for the condition Started, while no node works on the service.
	startTimeout = 10 * time.Second
	// endTimeout bounds the wait for the condition Completed.
	endTimeout = 10 * time.Minute
	// retryTimeout is how long a job may be retried after its first failure.
	retryTimeout = 30 * time.Second
	// restartWindow is the default of spec.ServiceSpec.RestartWindow.
	restartWindow = 10 * time.Second
)

// unit is a Unit with its progress.
type unit struct {
	Unit
	mustEnd bool  // another unit waits for its completion
	heldBy  *unit // the failed unit because of which it isn't changed

	tracker *client.Tracker // nil: not begun
	now     client.Convergence
	err     error

	started, healthy, done bool
	stuck                  bool // it hasn't started within startTimeout

	seen    bool                 // the managers have reported it since its change
	began   time.Time            // of the wait
	moved   time.Time            // the last progress
	worked  time.Time            // when a node last prepared or stopped one of its tasks
	failed  time.Time            // when a failed run was first seen
	most    int                  // the most replicas that were up at once
	pulls   map[string]string    // the last message of each task that is being prepared
	running map[string]time.Time // since when each task runs
}

func (u *unit) begun() bool { return u.tracker != nil }

// begin makes a change, if there is one, and starts to wait for its result.
func (u *unit) begin(ctx context.Context, change func(context.Context) (*shoalv1.Service, error)) error {
	if change != nil {
		s, err := change(ctx)
		if err != nil {
			return err
		}
		u.Service = s
	}
	if !u.begun() {
		u.pulls, u.running = map[string]string{}, map[string]time.Time{}
	}
	now := time.Now()
	u.tracker, u.began, u.moved, u.worked, u.seen, u.done = client.NewTracker(u.Service), now, now, now, false, false
	if u.Canary {
		u.tracker = client.NewCanaryTracker(u.Service, true)
	}
	return nil
}

func (u *unit) reached(c Condition) bool {
	switch c {
	case Started:
		return u.started
	case Healthy:
		return u.healthy
	}
	return u.done
}

// replicas counts the tasks of a service's current spec.
type replicas struct {
	up       int           // running or complete
	complete int           // exited with status 0, and not replaced
	resting  int           // of a timer, between two runs
	busy     int           // being prepared, or running
	ill      bool          // one runs and fails its health check
	young    bool          // one may still turn out to crash
	failure  *shoalv1.Task // the newest run that failed
}

// observe takes up a new state of the service. s is nil if the managers don't list it.
func (u *unit) observe(s *shoalv1.Service, tasks []*shoalv1.Task, timeout time.Duration) {
	if s == nil || s.Version < u.Service.Version { // the report may be older than the change
		if u.seen || time.Since(u.began) > stallTimeout {
			u.err = fmt.Errorf("service %s was removed in the meantime", u.Name)
		}
		return
	}
	if !u.seen { // other changes may have taken long since this one
		u.seen, u.moved, u.worked = true, time.Now(), time.Now()
	}
	sp, err := api.ToServiceSpec(s.Spec)
	if err == nil {
		u.now, err = u.tracker.Look(s, tasks)
	}
	if err == nil && u.now.Done && !sameTask(s, u.Service) {
		err = u.changed()
	}
	if u.err = err; err != nil {
		return
	}
	r, want := u.count(s, sp, tasks), client.Desired(s)
	if r.resting > 0 && r.up+r.resting == want && !u.now.Busy && s.Stale == 0 {
		u.now = client.Convergence{Line: fmt.Sprintf("%s, %d between two runs", u.now.Line, r.resting), Done: true}
	}
	up := u.now.Done && !r.ill
	u.started, u.healthy = u.started || up, u.healthy || up
	u.stuck = !u.started && time.Since(u.worked) > startTimeout
	unended := u.mustEnd && !sp.Job() && r.complete < want
	if up && r.young && !unended {
		u.now.Line += ", checking that the replicas stay up"
	}
	u.done = up && !r.young && !unended
	if u.now.Done = u.done; u.done {
		return
	}
	u.now.Faults = nil
	if u.now.Busy || r.up > u.most || unended && r.busy > 0 {
		u.most, u.moved = max(u.most, r.up), time.Now()
	}
	if r.failure != nil && u.failed.IsZero() {
		u.failed = time.Now()
	}
	u.err = u.overdue(sp, r, timeout)
}

// recheck fails a unit that was done, if its version is taken away while the rollout waits for other units.
func (u *unit) recheck(s *shoalv1.Service) {
	switch {
	case s == nil:
		u.err = fmt.Errorf("service %s was removed in the meantime", u.Name)
	case s.GetVersion() > u.Service.GetVersion() && !sameTask(s, u.Service):
		u.err = u.changed()
	}
}

func (u *unit) changed() error {
	return fmt.Errorf("service %s was changed by another command in the meantime: check it with 'shoal svc inspect %[1]s', and deploy again", u.Name)
}

// sameTask reports whether two states of a service run the same, with whatever registry login.
func sameTask(a, b *shoalv1.Service) bool {
	x, y := proto.CloneOf(client.NewestSpec(a).GetTask()), client.NewestSpec(b).GetTask()
	if c := x.GetContainer(); c != nil {
		c.RegistryAuth = y.GetContainer().GetRegistryAuth()
	}
	return proto.Equal(x, y)
}

// count looks at each task, and notes the progress that it shows.
func (u *unit) count(s *shoalv1.Service, sp spec.ServiceSpec, tasks []*shoalv1.Task) (r replicas) {
	ended := map[int32]*shoalv1.Task{} // the last run of each slot
	var waiting []int32
	for _, t := range tasks {
		state, err := spec.ParseTaskState(t.GetStatus().GetState())
		if state == spec.TaskPreparing || state == spec.TaskStopping {
			u.worked = time.Now()
		}
		if err != nil || !client.Current(s, t) {
			continue
		}
		if last := ended[t.Slot]; state.Ended() && t.CreatedMs >= last.GetCreatedMs() {
			ended[t.Slot] = t
		}
		if state == spec.TaskFailed && t.CreatedMs >= r.failure.GetCreatedMs() {
			r.failure = t
		}
		u.started = u.started || state == spec.TaskFailed && t.Status.ExitCode != 0
		if t.Desired != spec.DesiredRunning {
			continue
		}
		switch state {
		case spec.TaskPending:
			waiting = append(waiting, t.Slot)
			if causeof.Task(t).Code == cause.Progress { // a node gets its image, and reports a pull that stalls
				r.busy, u.moved = r.busy+1, time.Now()
			}
		case spec.TaskAssigned, spec.TaskPreparing:
			r.busy++
			if text := t.Status.Message; t.Attempt == 0 && text != u.pulls[t.Id] { // a pull advances
				u.pulls[t.Id], u.moved = text, time.Now()
			}
		case spec.TaskStarting:
			r.busy, u.started = r.busy+1, true
		case spec.TaskRunning:
			r.busy, r.up, u.started = r.busy+1, r.up+1, true
			r.ill = r.ill || t.Status.Health == spec.HealthUnhealthy || t.Status.Health == spec.HealthStarting
			r.young = u.young(sp, t) || r.young
		case spec.TaskComplete:
			r.complete, r.up, u.started = r.complete+1, r.up+1, true
		}
	}
	for _, slot := range waiting {
		if sp.RestartDelay >= spec.TimerDelay && ended[slot].GetStatus().GetState() == spec.TaskComplete.String() {
			r.resting++
		}
	}
	return r
}

// young reports whether a running task hasn't run long enough to count as stable. A restarted
// task must last its restart window, or a crash loop would pass whenever it is caught running.
func (u *unit) young(sp spec.ServiceSpec, t *shoalv1.Task) bool {
	if _, ok := u.running[t.Id]; !ok {
		u.running[t.Id] = time.Now()
	}
	least := min(sp.UpdatePolicy().Monitor, spec.DefaultMonitor)
	if t.Attempt > 0 && sp.RestartDelay < spec.TimerDelay {
		least = min(cmp.Or(sp.RestartWindow, restartWindow), restartWindow)
	}
	// The node's clock tells of the time before the rollout, but it may be ahead.
	return max(time.Since(u.running[t.Id]), time.Since(time.UnixMilli(t.Status.AtMs))) < least
}

// overdue returns an error if the wait for the service has reached a bound.
func (u *unit) overdue(sp spec.ServiceSpec, r replicas, timeout time.Duration) error {
	stall := stallTimeout
	if h := sp.Task.Health; h != nil {
		stall = max(stall, h.Patience())
	}
	var what string
	switch {
	case timeout > 0 && time.Since(u.began) > timeout:
		what = fmt.Sprintf("is not ready after %s (--timeout)", timeout)
	case timeout > 0:
		return nil
	case (sp.Job() || u.mustEnd) && r.failure != nil && r.busy == 0 && time.Since(u.failed) > retryTimeout:
		u.now.Reason = fmt.Sprintf("task %s failed: %s", r.failure.Name, r.failure.Status.Message)
		what = "keeps failing"
	case u.mustEnd && time.Since(u.began) > endTimeout:
		what = fmt.Sprintf("has not completed within %s, and --timeout allows more", endTimeout)
	case time.Since(u.moved) > stall:
		what = fmt.Sprintf("has made no progress for %s", stall)
	default:
		return nil
	}
	text := u.now.Line
	if u.now.Reason != "" {
		text += ": " + u.now.Reason
	}
	return fmt.Errorf("service %s %s: %s: see 'shoal svc ps %s'", u.Name, what, text, u.Name)
}
