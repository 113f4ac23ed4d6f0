package runner

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// This file keeps what only the node knows of a task's program, and records its events.

// checksKept is the number of health checks whose results are kept, as in Docker.
const checksKept = 5

// Program is the life of a task's program over all its runs.
type Program struct {
	Made       bool // the task is ready for its first start, or is past that
	Running    bool
	Restarting bool // it has ended, and its restart policy starts it again
	Last       bool // a user has asked it to end, so its restart policy doesn't start it again
	PID        int
	Started    time.Time // last; zero: never
	Finished   time.Time
	ExitCode   int
	Err        spec.Cause // why it last failed to start, or was ended by the machine
	Checks     []Check    // oldest first
	Failing    int        // checks in a row
}

// Check is the result of a health check.
type Check struct {
	Start, End time.Time
	ExitCode   int // -1: it didn't run, or took too long
	Output     string
}

// Local is a task as its runner has it.
type Local struct {
	Task     spec.Task // with its image's defaults, and the status that the node has
	Hostname string
	Program  Program
	Removing bool
}

// Local returns a task that has a runner.
func (m *Tasks) Local(id string) (Local, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.runners[id]
	if r == nil {
		return Local{}, false
	}
	out := Local{Task: r.task, Hostname: hostname(r.task), Program: r.program, Removing: r.forgoten}
	out.Task.Status, out.Task.Status.Paused = r.status, r.fit.paused
	return out, true
}

// LastRun keeps a task's restart policy from starting the program again when that ends.
func (m *Tasks) LastRun(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.runners[id]; r != nil {
		r.program.Last = r.program.Running
	}
}

// record adds an event of the task to the node's journal.
func (r *runner) record(action string, attrs ...string) {
	r.mu.Lock()
	t := r.task
	r.mu.Unlock()
	r.cfg.Journal.Container(t, action, attrs...)
}

// recordNetworks adds an event for each network of a task. Tasks.mu may be held.
func (m *Tasks) recordNetworks(t spec.Task, action string, as []spec.Attachment) {
	for _, a := range as {
		if n, ok := m.node.Network(a.Network); ok && !t.Spec.Owner.Foreign() {
			if spec.IsNodeBridge(n.Name, n.Node) {
				n.ID, n.Name, n.Driver = spec.DriverBridge, spec.DriverBridge, spec.DriverBridge
			}
			m.cfg.Journal.Record("network", action, n.ID, "container", t.ID, "name", n.Name, "type", n.Driver)
		}
	}
}

// onlyOn returns the attachments of a that are not leaving, and whose networks b is not connected to.
func onlyOn(a, b []spec.Attachment) []spec.Attachment {
	return slices.DeleteFunc(slices.Clone(a), func(x spec.Attachment) bool {
		return x.Leaving != 0 ||
			slices.ContainsFunc(b, func(y spec.Attachment) bool { return y.Network == x.Network && y.Leaving == 0 })
	})
}

// recordChanges adds the events of what the managers have changed of a task. Tasks.mu is held.
func (r *runner) recordChanges(now spec.Task) {
	was := r.task
	if was.Name != now.Name {
		r.cfg.Journal.Container(now, "rename", "oldName", "/"+was.Name)
	}
	if r.program.Running {
		r.recordNetworks(now, "disconnect", onlyOn(was.Attachments, now.Attachments))
		r.recordNetworks(now, "connect", onlyOn(now.Attachments, was.Attachments))
	}
}

// recordVolumes adds an event for each volume of a task.
func (m *Tasks) recordVolumes(t spec.Task, action string) {
	for _, v := range t.Spec.Mounts {
		if v.Type != spec.MountVolume {
			continue
		}
		attrs := []string{"container", t.ID, "driver", cmp.Or(v.Driver, "local")}
		if action == "mount" {
			attrs = append(attrs, "destination", v.Target, "read/write", strconv.FormatBool(!v.ReadOnly), "propagation", "")
		}
		m.cfg.Journal.Record("volume", action, v.VolumeName(t.ID), attrs...)
	}
}

// recordSignal adds the event of a signal that is sent to the program.
func (r *runner) recordSignal(signal string) {
	if n, err := spec.ParseSignal(signal); err == nil {
		r.record("kill", "signal", strconv.Itoa(int(n)))
	}
}

// adoptProgram takes over what an earlier agent has left. Tasks.mu is held.
func (r *runner) adoptProgram(st runtime.Status) {
	r.witness = !st.Inferred && st.State != runtime.Created
	r.program = Program{Made: true, Running: st.State == runtime.Running, PID: st.PID, Started: st.StartedAt}
	if st.Inferred && st.StartedAt.IsZero() { // a power cut has lost the time of the start
		r.program.Started = time.UnixMilli(r.task.Created)
	}
	if st.State == runtime.Exited && !r.program.Started.IsZero() {
		r.program.Finished, r.program.ExitCode, r.program.Err = st.ExitedAt, st.ExitCode, errCause(st)
	}
}

// programStarted notes that the program has started. It may have ended already.
func (r *runner) programStarted(ctx context.Context) {
	st, _ := r.programState(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.program = Program{
		Made: true, Running: true, PID: st.PID, Started: cmp.Or(st.StartedAt, time.Now()), Finished: r.program.Finished,
	}
	r.recordNetworks(r.task, "connect", onlyOn(r.task.Attachments, nil))
	r.recordVolumes(r.task, "mount")
	r.cfg.Journal.Container(r.task, "start")
}

// programEnded notes the end of the program, unless that is known. It reports whether it was news.
func (r *runner) programEnded(st runtime.Status, restarts bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, t := &r.program, r.task
	if !p.Running {
		return false
	}
	p.Running, p.Restarting, p.PID = false, restarts, 0
	p.Finished, p.ExitCode, p.Err = cmp.Or(st.ExitedAt, time.Now()), st.ExitCode, errCause(st)
	if p.Err.Code == cause.OutOfMemory {
		r.cfg.Journal.Container(t, "oom")
	}
	r.cfg.Journal.Container(t, "die", "exitCode", strconv.Itoa(st.ExitCode),
		"execDuration", strconv.Itoa(int(st.Ran().Seconds())))
	r.recordNetworks(t, "disconnect", onlyOn(t.Attachments, nil))
	r.recordVolumes(t, "unmount")
	return true
}

// noteCheck keeps the result of a health check.
func (r *runner) noteCheck(c Check) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.program
	p.Checks = append(slices.Clone(p.Checks[max(len(p.Checks)-checksKept+1, 0):]), c)
	if p.Failing++; c.ExitCode == 0 {
		p.Failing = 0
	}
}

// awaitStart keeps a task that is to be started later, and makes its files meanwhile. It reports whether the task
// is to run now. If the files can't be made, the start tries again, and tells why.
func (r *runner) awaitStart(ctx context.Context, made bool) bool {
	r.mu.Lock()
	t := r.task
	r.status = spec.TaskStatus{State: spec.TaskShutdown, Message: spec.NeverStarted, At: t.Created, Released: true,
		Cause: cause.New(cause.NeverStarted)}
	r.adopting = false
	r.mu.Unlock()
	r.node.Publish()
	if maker, ok := r.rt.(runtime.Maker); ok && !made && t.Spec.Image != "" {
		if err := r.makeFiles(ctx, maker, t); err != nil && ctx.Err() == nil {
			r.log.Warn("can't make a container's files before its start", "task", t.Name, "error", err)
		}
	}
	if !made {
		r.record("create")
	}
	r.mu.Lock()
	r.program.Made = true
	r.mu.Unlock()
	return r.rest(ctx)
}

func (r *runner) makeFiles(ctx context.Context, maker runtime.Maker, t spec.Task) (err error) {
	rt := runtime.Task{ID: t.ID, Name: t.Name, Spec: t.Spec, Executor: runtime.ExecutorOf(t.Spec), Keep: true}
	rt.Spec.Pull = spec.PullNever // a pull can take minutes, and is the start's to report
	if rt.Spec, err = r.rt.Prepare(ctx, rt, func(string) {}); err != nil {
		return err
	}
	rt.Data = encodeTask(t, nil)
	if r.cfg.Docker != nil && rt.Spec.API == "" {
		rt.Docker = dockerSources(rt.Spec.Mounts, r.cfg.DockerSocket, usualDocker)
	}
	return maker.Make(ctx, rt)
}
