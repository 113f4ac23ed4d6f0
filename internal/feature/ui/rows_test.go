package ui

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

func node(name string) *shoalv1.NodeInfo {
	return &shoalv1.NodeInfo{Id: name, Name: name, Role: spec.RoleWorker, Status: spec.NodeReady, Availability: spec.AvailabilityActive}
}

// explain gives a task a cause, and its message.
func explain(t *shoalv1.Task, why spec.Cause) {
	t.Status.Cause, t.Status.Message = api.Cause(why), cause.Text(why)
}

// TestUnplaced checks that the page has the words of doctor, also for a replica that had crashed before.
func TestUnplaced(t *testing.T) {
	lost, waits := task("a", "db", 1, "n3", spec.TaskLost), task("b", "db", 1, "", spec.TaskPending)
	explain(lost, cause.New(cause.NodeDown, cause.Node, "node3"))
	explain(waits, cause.New(cause.NoNode, cause.Detail, "no node fits: node3 is down", cause.Choices, "start node3"))
	waits.Attempt, waits.NotBeforeMs = 2, waits.Status.AtMs+1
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

// TestServiceEntrances checks that a port at one address doesn't look public, and that routes are listed.
func TestServiceEntrances(t *testing.T) {
	db := service("db", 1, 1)
	db.Ports = []*shoalv1.Port{
		{Published: 8080, Target: 80, Protocol: spec.TCP},
		{Published: 5432, Target: 5432, Protocol: spec.TCP, Addr: "127.0.0.1"},
		{Published: 53, Target: 53, Protocol: spec.UDP, Addr: "fd00::1"},
		{Published: 993, Target: 993, Protocol: spec.TCP, Floating: "public"},
	}
	db.Spec.Routes = []*shoalv1.Route{{Host: "shop.example.com", Path: "/api", Port: 80}}
	row := toService(db)
	if want := []string{"8080 → 80", "127.0.0.1:5432 → 5432", "[fd00::1]:53 → 53/udp", "public:993 → 993"}; !slices.Equal(row.Ports, want) {
		t.Errorf("the ports are %q, want %q", row.Ports, want)
	}
	if want := []string{"https://shop.example.com/api"}; !slices.Equal(row.Routes, want) {
		t.Errorf("the routes are %q, want %q", row.Routes, want)
	}
}
