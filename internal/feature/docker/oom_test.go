package docker

import (
	"testing"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestOOMKilled checks that a health check can't make a container look killed.
func TestOOMKilled(t *testing.T) {
	for why, want := range map[spec.Cause]bool{
		cause.New(cause.OutOfMemory, cause.Detail, "out of memory: the kernel killed it"): true,
		cause.New(cause.Unhealthy, cause.ExitCode, "1", cause.Output, "out of memory"):    false,
	} {
		task := spec.Task{Status: spec.TaskStatus{State: spec.TaskFailed, Message: cause.Text(why), Cause: why}}
		if got := containerOf(api.Task(task), task, nil, nil).State.OOMKilled; got != want {
			t.Errorf("OOMKilled is %v for %+v", got, task.Status)
		}
	}
}
