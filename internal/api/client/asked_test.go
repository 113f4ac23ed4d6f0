package client

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

func webSpec(version string, replicas int32, constraints ...string) *shoalv1.ServiceSpec {
	return &shoalv1.ServiceSpec{Name: "web", Replicas: replicas, Constraints: constraints, Task: &shoalv1.TaskSpec{Env: []string{"V=" + version}}}
}

func webWith(now, previous *shoalv1.ServiceSpec, update string) *shoalv1.Service {
	s := &shoalv1.Service{Version: 10, Spec: now, PreviousSpec: previous}
	if update != "" {
		s.UpdateStatus = &shoalv1.UpdateStatus{State: update}
	}
	return s
}

func replicaIn(slot int32, state spec.TaskState) *shoalv1.Task {
	name := fmt.Sprint("web.", slot)
	return &shoalv1.Task{Id: name, Name: name, Slot: slot, Node: "n1", Desired: spec.DesiredRunning, Status: &shoalv1.TaskStatus{State: state.String()}}
}

// outcome returns the error or the warnings of a Tracker, for a service whose replicas all run.
func outcome(t *Tracker, s *shoalv1.Service, more ...*shoalv1.Task) string {
	s = proto.CloneOf(s)
	s.Version++
	for slot := range s.GetSpec().GetReplicas() {
		more = append(more, replicaIn(slot+1, spec.TaskRunning))
	}
	now, err := t.Look(s, more)
	if err != nil {
		return "error: " + err.Error()
	}
	out := map[bool]string{true: "done", false: "waits"}[now.Done]
	for _, f := range now.Faults {
		out += "; " + f.GetMessage()
	}
	return out
}

func TestTrackerWantsItsVersion(t *testing.T) {
	good, bad := webSpec("good", 3), webSpec("bad", 3)
	update, placed := webWith(bad, good, spec.Updating), webSpec("good", 3, "node.role==worker")
	const overtaken = "error: service web was changed by another command"
	for name, c := range map[string]struct {
		asked, found *shoalv1.Service
		scale        bool
		want         string // all of it, or the beginning of an error
	}{
		"update and scale":          {update, webWith(webSpec("bad", 4), nil, spec.UpdateCompleted), false, "done"},
		"update, rollback, scale":   {update, webWith(webSpec("good", 4), good, ""), false, overtaken},
		"update during a rollback":  {update, webWith(good, nil, spec.RollbackStarted), false, "waits"},
		"update and rollback":       {update, webWith(good, nil, spec.RollbackCompleted), false, "error: service rolled back"},
		"two updates":               {update, webWith(webSpec("third", 3), bad, spec.Updating), false, overtaken},
		"update and scale to 0":     {update, webWith(webSpec("bad", 0), good, spec.UpdateCompleted), false, "error: service web was scaled to 0"},
		"constraint that is undone": {webWith(placed, good, spec.Updating), webWith(good, placed, ""), false, overtaken},
		"create and update":         {webWith(good, nil, ""), webWith(bad, good, spec.UpdateCompleted), false, overtaken},
		"two rollbacks":             {webWith(good, bad, spec.RollbackStarted), webWith(bad, good, spec.RollbackCompleted), false, overtaken},
		"setting and update":        {webWith(placed, good, ""), webWith(webSpec("bad", 3, "node.role==worker"), placed, spec.UpdateCompleted), false, "done"},
		"setting that is undone":    {webWith(placed, good, ""), webWith(good, placed, ""), false, "done; another command has undone the change of its constraints in the meantime"},
		"scale and rollback":        {update, webWith(good, nil, spec.RollbackCompleted), true, "done; its update was rolled back"},
		"scale that is rolled back": {webWith(webSpec("good", 5), good, ""), webWith(good, nil, spec.RollbackCompleted), true, "error: service rolled back"},
		"two scales":                {webWith(webSpec("good", 5), good, ""), webWith(good, nil, ""), true, "done; another command has scaled it to 3 in the meantime"},
	} {
		tracker := NewTracker(c.asked)
		if c.scale {
			tracker = newReplicasTracker(c.asked)
		}
		if got := outcome(tracker, c.found); got != c.want && (!strings.HasPrefix(c.want, "error") || !strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestTrackerWarnsOfLostReplicas(t *testing.T) {
	s := webWith(webSpec("new", 1), nil, "")
	s.Revision = 9
	const warning = "done; the node has not confirmed the end of web.2, which may run on until the node is back"
	for name, c := range map[string]struct {
		revision uint64
		desired  string
		released bool
		want     string
	}{
		"old version":  {5, spec.DesiredShutdown, false, warning},
		"scaled down":  {9, spec.DesiredRemove, false, warning},
		"same version": {9, spec.DesiredShutdown, false, "done"},
		"confirmed":    {5, spec.DesiredShutdown, true, "done"},
	} {
		lost := replicaIn(2, spec.TaskLost)
		lost.Revision, lost.Desired, lost.Status.Released = c.revision, c.desired, c.released
		if got := outcome(NewTracker(s), s, lost); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestTrackerExcusesEarlierAbsences(t *testing.T) {
	s := webWith(webSpec("1", 2), webSpec("1", 2), "")
	absent := replicaIn(2, spec.TaskLost)
	absent.Held = "replaced in 5m0s"
	tasks := []*shoalv1.Task{replicaIn(1, spec.TaskRunning), absent}
	if now, err := NewTracker(s).Look(s, tasks); err != nil || !now.Done || len(now.Faults) != 1 {
		t.Errorf("absent before the command: %+v, %v", now, err)
	}
	tracker := NewTracker(s)
	_, _ = tracker.Look(s, []*shoalv1.Task{tasks[0], replicaIn(2, spec.TaskStarting)})
	if now, err := tracker.Look(s, tasks); err != nil || now.Done || !strings.Contains(now.Reason, absent.GetHeld()) {
		t.Errorf("lost during the command: %+v, %v", now, err)
	}
}

func TestUpdateThatStandsStill(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := webWith(webSpec("2", 1), webSpec("1", 1), spec.Updating)
		s.Spec.Update = &shoalv1.UpdateConfig{DelayMs: time.Hour.Milliseconds()}
		tracker, tasks := NewTracker(s), []*shoalv1.Task{replicaIn(1, spec.TaskStopping)}
		for i, want := range []bool{true, true, false} {
			if now, err := tracker.Look(s, tasks); err != nil || now.Busy != want {
				t.Errorf("after %d hours: %+v, %v", i, now, err)
			}
			time.Sleep(time.Hour)
		}
	})
}
