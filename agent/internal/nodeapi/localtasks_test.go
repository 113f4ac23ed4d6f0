package nodeapi

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// After a restart of the agent, only the task's status has the exit code of a program that couldn't start.
func TestFailedStartKeepsExitCode(t *testing.T) {
	task := spec.Task{ID: "a", Status: spec.TaskStatus{State: spec.TaskFailed, ExitCode: 127, Message: "no such file"}}
	got := localTask(&task, runner.Local{Task: task, Program: runner.Program{Made: true}}, true)
	if got.ExitCode != 127 || got.State != "created" {
		t.Errorf("the task is %s with exit code %d, want created with 127", got.State, got.ExitCode)
	}
}

// A task that was stopped between two runs has no end on the node's disk, so the next agent infers one.
func TestStopBetweenRunsKeepsExitCode(t *testing.T) {
	record := spec.Task{ID: "a", Status: spec.TaskStatus{State: spec.TaskShutdown, ExitCode: 1, At: 1000, Released: true}}
	inferred := runner.Program{Made: true, Started: time.UnixMilli(1), Finished: time.Now(), ExitCode: 137, Err: cause.New(cause.NodeRestarted)}
	got := localTask(&record, runner.Local{Task: record, Program: inferred}, true)
	if got.ExitCode != 1 || got.State != "exited" || got.GetCause().GetCode() != "" {
		t.Errorf("the task is %s with exit code %d and cause %v, want exited with 1 and none", got.State, got.ExitCode, got.Cause)
	}
}
