package checks

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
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

func TestTasksThatKeepFailing(t *testing.T) {
	waits := func(status, delay string) spec.TaskStatus {
		why := cause.New(cause.Exited, cause.ExitCode, status, cause.Restart, "7", cause.Delay, delay)
		return spec.TaskStatus{State: spec.TaskPreparing, Cause: why, Message: cause.Text(why)}
	}
	got := doctortest.Run(t, &doctor.Node{}, Tasks{
		Faults:  func() map[string]string { return nil },
		Unheard: func() bool { return false },
		Down: func() map[string]spec.TaskStatus {
			return map[string]spec.TaskStatus{"loop": waits("1", "6.4s"), "once": waits("1", "100ms"), "timer": waits("0", "1m0s")}
		},
	}.Check)
	doctortest.Says(t, "in a loop", got, "warn task loop keeps failing: exit status 1; restart 7 in 6.4s")
	if strings.Contains(got, "once") || strings.Contains(got, "timer") || strings.Contains(got, "no problems") {
		t.Errorf("only the loop is a problem: %s", got)
	}
}
