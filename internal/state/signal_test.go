package state

import (
	"errors"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestStopSignals: an unknown signal is refused when a task or a service is made, by the
// rules of level 5; what a cluster has from before can still be changed.
func TestStopSignals(t *testing.T) {
	c := newCluster(t)
	n := c.join("n1")
	task := func(signal string) spec.TaskSpec {
		return spec.TaskSpec{Command: []string{"x"}, StopSignal: signal}
	}
	service := func(name, signal string) spec.ServiceSpec {
		return spec.ServiceSpec{Name: name, Replicas: 1, Task: task(signal)}
	}
	level := c.level
	c.level = 4
	old := Command{CreateService: &CreateService{ID: c.id("svc"), Spec: service("old", "SIGWHAT"), Created: c.now}}
	c.must(old)
	c.level = level
	for _, cmd := range []Command{
		{CreateTask: &CreateTask{ID: c.id("task"), Name: "c1", Node: n.id, Spec: task("SIGWHAT"), Created: c.now}},
		{CreateService: &CreateService{ID: c.id("svc"), Spec: service("web", "SIGWHAT"), Created: c.now}},
		{UpdateService: &UpdateService{Ref: "old", Spec: ptr(service("old", "SIGWHO")), Now: c.now}},
	} {
		if r := c.apply(cmd); !errors.Is(r.Err, ErrInvalid) || !strings.Contains(r.Err.Error(), "SIGWH") {
			t.Errorf("%s: %v, want the signal refused", cmd.Kind(), r.Err)
		}
	}
	changed := service("old", "SIGWHAT")
	changed.Labels = map[string]string{"a": "b"}
	c.must(Command{UpdateService: &UpdateService{Ref: "old", Spec: &changed, Now: c.now}})
	c.must(Command{CreateTask: &CreateTask{ID: c.id("task"), Name: "c1", Node: n.id, Spec: task("SIGRTMIN+3"), Created: c.now}})

	// Managers of before know no real-time signals by name, and must judge alike.
	how := &spec.Stopping{Signal: "RTMIN+3"}
	c.level = 4
	if r := c.apply(Command{StopTask: &StopTask{Ref: "c1", Stopping: how}}); !errors.Is(r.Err, ErrLevel) || !strings.Contains(r.Err.Error(), "37") {
		t.Errorf("stop by the rules of level 4: %v", r.Err)
	}
	c.level = level
	c.must(Command{StopTask: &StopTask{Ref: "c1", Stopping: how}})
}
