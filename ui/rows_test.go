package ui

import (
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/problems"
	"github.com/shoalnet/shoal/spec"
)

func node(name string) *shoalv1.NodeInfo {
	return &shoalv1.NodeInfo{Id: name, Name: name, Role: spec.RoleWorker, Status: spec.NodeReady, Availability: spec.AvailabilityActive}
}

// TestUnplaced checks that the page has the words of doctor, also for a replica that had crashed before.
func TestUnplaced(t *testing.T) {
	lost, waits := task("a", "db", 1, "n3", spec.TaskLost), task("b", "db", 1, "", spec.TaskPending)
	lost.Status.Message = "node node3 is down"
	waits.Status.Message, waits.Attempt, waits.NotBeforeMs = "no node fits: node3 is down; you can start node3", 2, waits.Status.AtMs+1
	db, tasks := service("db", 1, 0), []*shoalv1.Task{lost, waits}
	if p := problems.OfService(db, tasks, nil, time.Now()); p == nil || p.Text != "0 of 1 running. No node fits: node3 is down." || p.Hint != "start node3" {
		t.Errorf("the page has %+v", p)
	}
	if ps := client.ServiceProblems([]*shoalv1.Service{db}, tasks); len(ps) != 1 || ps[0].Reason != "no node fits: node3 is down" || ps[0].Hint != "start node3" {
		t.Errorf("doctor has %+v", ps)
	}
	if got := toTasks(tasks, nil, true)["b"].Failed; got == nil || got.Message != "node3 went down" || client.Note(lost) != got.Message {
		t.Errorf("the lost task is %+v, and in a list %q", got, client.Note(lost))
	}
}
