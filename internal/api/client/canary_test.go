package client

import (
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestCanaryTracker: the wait for a canary succeeds only if every node gives it its share.
func TestCanaryTracker(t *testing.T) {
	service := func() *shoalv1.Service {
		return &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Name: "web", Replicas: 1}, Revision: 1,
			Canary: &shoalv1.Canary{State: spec.CanaryRunning, Percent: 10, Target: 10, Revision: 2, Desired: 1, Running: 1}}
	}
	runs := &shoalv1.TaskStatus{State: spec.TaskRunning.String()}
	tasks := []*shoalv1.Task{
		{Slot: 1, Node: "n1", Desired: spec.DesiredRunning, Status: runs, Revision: 1},
		{Slot: 1, Node: "n1", Desired: spec.DesiredRunning, Status: runs, Revision: 2, Canary: true},
	}
	for _, c := range []struct {
		name   string
		change func(*shoalv1.Service)
		done   bool
		err    string
	}{
		{"in effect", func(*shoalv1.Service) {}, true, ""},
		{"starting", func(s *shoalv1.Service) { s.Canary.State = spec.CanaryStarting }, false, ""},
		{"a node is behind", func(s *shoalv1.Service) { s.Behind = []string{"n2"} }, false, ""},
		{"to be judged", func(s *shoalv1.Service) { s.Canary.AutoMs = 5000 }, false, ""},
		{"a node has no weights", func(s *shoalv1.Service) {
			s.Faults = []*shoalv1.NodeFault{{Node: "n2", Message: spec.NeedsScheduler + " ip_vs_wrr", Cause: &shoalv1.Cause{Code: cause.NoScheduler}}}
		}, false, "node n2"},
		{"failed", func(s *shoalv1.Service) {
			s.Canary.New, s.Canary.Message = &shoalv1.CanaryCounts{Failures: 1}, "exit status 3"
		}, false, "exit status 3"},
		{"replaced", func(s *shoalv1.Service) { s.Canary.Revision = 3 }, false, "in the meantime"},
		{"rolled back", func(s *shoalv1.Service) {
			s.Canary.State, s.Canary.Message = spec.CanaryRolledBack, "why"
		}, false, "why"},
	} {
		s := service()
		tracker := NewCanaryTracker(s, true)
		c.change(s)
		now, err := tracker.Look(s, tasks)
		if now.Done != c.done || (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %+v, %v", c.name, now, err)
		}
	}
	if now, err := NewTracker(service()).Look(service(), tasks); err != nil || !now.Done {
		t.Errorf("a canary holds up the wait for the old version: %+v, %v", now, err)
	}
}
