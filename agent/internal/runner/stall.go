package runner

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// DiskStalls speaks for the runners that wait for the disk. Call it repeatedly while that stalls, with the fault's text.
// A task that is being prepared says why it waits. A replica that has ended, or will never start, is released before
// its files are cleared away, so that its successor need not wait for this disk.
func (m *Tasks) DiskStalls(ctx context.Context, fault string) {
	m.mu.Lock()
	all := slices.Collect(maps.Values(m.runners))
	m.mu.Unlock()
	news := false
	for _, r := range all {
		news = r.diskStalls(ctx, fault) || news
	}
	if news {
		m.node.PublishStatus()
	}
}

// diskStalls is DiskStalls for one task. It reports whether the status has changed.
func (r *runner) diskStalls(ctx context.Context, fault string) bool {
	program, err := r.programState(ctx)
	exited, unwanted := err == nil && program.State == runtime.Exited, r.unwanted()
	r.mu.Lock()
	defer r.mu.Unlock()
	st := r.status
	offNetwork := r.task.Service != "" && r.sandbox == nil && r.endpoint == nil && !r.adopting
	tell := func(why spec.Cause) { st.Cause, st.Message = why, cause.Text(why) }
	switch {
	case st.Released:
	case st.State.Ended():
		st.Released = offNetwork && (exited || r.program.Started.IsZero() && program.State != runtime.Running)
	case st.State != spec.TaskPreparing:
	case unwanted != "" && offNetwork:
		st.State, st.Released = spec.TaskShutdown, true
		tell(cause.Progressf("%s before it started", unwanted))
	case st.Cause.Arg(cause.Restart) == "":
		tell(cause.Otherf("waits for its node: %s", fault))
	}
	if st == r.status {
		return false
	}
	st.At = time.Now().UnixMilli()
	if st.Released {
		st.PID, st.Inferred = 0, r.endInferred()
	}
	r.status = st
	return true
}

// forsaken reports whether DiskStalls has released the task. Its addresses may be another task's by now.
func (r *runner) forsaken() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status.Released && r.task.Service != "" && (r.forgoten || r.task.Desired != spec.DesiredRunning)
}
