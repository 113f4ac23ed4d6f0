package checks

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/spec"
)

func TestTasksThatDontRun(t *testing.T) {
	unheard := true
	c := Tasks{
		Faults:  func() map[string]string { return nil },
		Unheard: func() bool { return unheard },
		Down: func() map[string]spec.TaskStatus {
			return map[string]spec.TaskStatus{"db.1": {State: spec.TaskFailed, Message: "exit status 1"}, "web.1": {State: spec.TaskPreparing}}
		},
	}
	got := doctortest.Run(t, &doctor.Node{}, c.Check)
	doctortest.Says(t, "without managers", got, "warn task db.1 doesn't run, and no manager responds: exit status 1", "task web.1 doesn't run")
	if strings.Contains(got, "no problems") {
		t.Errorf("without managers: %s", got)
	}
	unheard = false
	if got := doctortest.Run(t, &doctor.Node{}, c.Check); got != "ok no problems with running tasks" {
		t.Errorf("with managers, who replace the tasks: %s", got)
	}
}
