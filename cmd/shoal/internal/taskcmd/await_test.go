package taskcmd

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestUnhealthy: run -d waits for a health check as long as that may take, and no
// longer.
func TestUnhealthy(t *testing.T) {
	begun := time.Now()
	task := func(state spec.TaskState, why spec.Cause, h *shoalv1.HealthCheck) *shoalv1.Task {
		status := &shoalv1.TaskStatus{State: state.String(), Message: cause.Text(why), Cause: api.Cause(why)}
		return &shoalv1.Task{Spec: &shoalv1.TaskSpec{Health: h}, Status: status}
	}
	failed, notYet := cause.New(cause.Unhealthy, cause.ExitCode, "1"), cause.New(cause.NotHealthyYet, cause.ExitCode, "1")
	fast := &shoalv1.HealthCheck{Command: "false", IntervalMs: 1000, Retries: 2, StartPeriodMs: 3000, TimeoutMs: 1000}
	for _, k := range []struct {
		t     *shoalv1.Task
		since time.Time
		after time.Duration
		want  string
	}{
		{task(spec.TaskStarting, failed, fast), begun, 0, "exit status 1"},
		{task(spec.TaskStarting, failed, nil), begun, 0, "exit status 1"}, // of its image
		{task(spec.TaskStarting, notYet, fast), begun, 15 * time.Second, ""},
		{task(spec.TaskStarting, notYet, fast), begun, 17 * time.Second, "not healthy yet: exit status 1"},
		{task(spec.TaskStarting, spec.Cause{}, fast), begun, 17 * time.Second, "its health check has not succeeded in 16s"},
		{task(spec.TaskStarting, spec.Cause{}, fast), time.Time{}, 17 * time.Second, ""},
		{task(spec.TaskStarting, spec.Cause{}, nil), begun, time.Hour, ""},
		{task(spec.TaskPreparing, cause.Progressf("pulling"), fast), begun, time.Hour, ""},
		{task(spec.TaskRunning, failed, fast), begun, time.Hour, ""},
	} {
		if got := unhealthy(k.t, k.since, begun.Add(k.after)); got != k.want {
			t.Errorf("%v after %s: %q, want %q", k.t, k.after, got, k.want)
		}
	}
}
