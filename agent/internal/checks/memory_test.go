package checks

import (
	"context"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

func TestKilledChildren(t *testing.T) {
	running := spec.TaskStatus{State: spec.TaskRunning}
	statuses := map[string]spec.TaskStatus{"limited": running, "free": running, "sound": running, "ended": {State: spec.TaskFailed}}
	usage := map[string]runtime.Usage{"limited": {OOMKills: 2, MemoryLimit: 64 << 20}, "free": {OOMKills: 1}, "ended": {OOMKills: 1}}
	got := doctortest.Run(t, &doctor.Node{}, Memory{
		Statuses: func() map[string]spec.TaskStatus { return statuses },
		Find:     func(id string) (spec.Task, spec.TaskStatus, bool) { return spec.Task{Name: id}, statuses[id], true },
		Usage:    func(_ context.Context, id string) (runtime.Usage, error) { return usage[id], nil },
	}.Check)
	doctortest.Says(t, "after kills", got, "warn task limited runs on", "killed 2 of its processes", "its limit is 64MiB", "task free", "the node had none left")
	if strings.Contains(got, "sound") || strings.Contains(got, "task ended") {
		t.Errorf("a task without kills, or one that has ended: %s", got)
	}
}
