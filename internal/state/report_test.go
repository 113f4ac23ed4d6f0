package state

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// single returns a running standalone task, and a function that reports a change of its status.
func single(t *testing.T) (c *cluster, x *task, report func(func(*spec.TaskStatus))) {
	c = newCluster(t)
	n := c.join("n1")
	c.network("app", "")
	x = c.own("c1", n.id)
	return c, x, func(change func(*spec.TaskStatus)) {
		st := x.Status
		st.At++
		change(&st)
		c.must(Command{ReportTasks: &ReportTasks{Node: n.id, Tasks: map[string]spec.TaskStatus{x.ID: st}, Now: c.now}})
	}
}

func TestEndOfTheRunBeforeARestartReleasesNothing(t *testing.T) {
	c, x, report := single(t)
	c.must(Command{StartTask: &StartTask{Ref: "c1", Run: 1, Restart: true, Now: c.now}})
	report(func(st *spec.TaskStatus) { st.State, st.Released = spec.TaskShutdown, true })
	if !x.holds() || x.Status.State.Ended() {
		t.Errorf("%+v", x.whole())
	}
}

// Managers that were restored from a backup know fewer runs than the node.
func TestLaterRunIsTakenOver(t *testing.T) {
	_, x, report := single(t)
	report(func(st *spec.TaskStatus) { st.Run = 3 })
	if x.Run != 3 || x.Status.Run != 3 {
		t.Errorf("%+v", x.whole())
	}
}

func TestOnlyANewStartGoesBack(t *testing.T) {
	_, x, report := single(t)
	report(func(st *spec.TaskStatus) { st.State = spec.TaskStarting })
	if x.Status.State != spec.TaskRunning {
		t.Errorf("after a late report of the same program: %s", x.Status.State)
	}
	report(func(st *spec.TaskStatus) { st.State, st.PID = spec.TaskStarting, st.PID+1 })
	if x.Status.State != spec.TaskStarting {
		t.Errorf("after the start of another program: %s", x.Status.State)
	}
}

func TestListenedIsKept(t *testing.T) {
	_, x, report := single(t)
	report(func(st *spec.TaskStatus) { st.Listened = true })
	report(func(st *spec.TaskStatus) { st.State, st.Listened = spec.TaskFailed, false })
	if !x.Status.Listened || x.Status.State != spec.TaskFailed {
		t.Errorf("%+v", x.Status)
	}
}

func TestOneEventForEachChangeOfHealth(t *testing.T) {
	c, _, report := single(t)
	c.s.TakeEvents()
	for _, health := range []string{spec.HealthHealthy, spec.HealthHealthy, spec.HealthUnhealthy, spec.HealthUnhealthy} {
		report(func(st *spec.TaskStatus) { st.Health = health })
	}
	var got []string
	for _, e := range c.s.TakeEvents() {
		got = append(got, e.Action)
	}
	if want := []string{"health_status: healthy", "health_status: unhealthy"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSecondStopKeepsTheFirstSignal(t *testing.T) {
	c, x, _ := single(t)
	c.must(Command{StopTask: &StopTask{Ref: "c1", Stopping: &spec.Stopping{Signal: "SIGINT"}}})
	c.must(Command{StopTask: &StopTask{Ref: "c1"}})
	if x.Stopping == nil || x.Stopping.Signal != "SIGINT" {
		t.Errorf("%+v", x.Stopping)
	}
}
