package ui

import (
	"fmt"
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func node(name string) *shoalv1.NodeInfo {
	return &shoalv1.NodeInfo{Id: name, Name: name, Role: spec.RoleWorker, Status: spec.NodeReady, Availability: spec.AvailabilityActive}
}

func TestServiceProblem(t *testing.T) {
	type tasks = []*shoalv1.Task
	in := func(state spec.TaskState, message string) *shoalv1.Task {
		replica := task("t", "web", 1, "n1", state)
		replica.Status.Message = message
		return replica
	}
	up, crash := in(spec.TaskRunning, ""), in(spec.TaskFailed, "exit status 1")
	corrected, fresh := in(spec.TaskFailed, ""), in(spec.TaskStarting, "")
	corrected.Revision, fresh.CreatedMs = 9, time.Now().UnixMilli()
	unpulled := in(spec.TaskFailed, "node n1: image x:1: not found")
	unpulled.Spec.Container = &shoalv1.Container{Image: "x:1"}
	for i, c := range []struct {
		running int32
		tasks   tasks
		want    string
	}{
		{1, tasks{up, crash}, ""},
		{0, tasks{fresh}, ""},
		{1, tasks{up, corrected, corrected, corrected}, ""},
		{1, tasks{up, crash, crash, crash}, "Service web keeps crashing"},
		{0, tasks{crash}, "Service web crashed"},
		{0, tasks{in(spec.TaskComplete, "")}, "Service web exits instead of running"},
		{0, tasks{in(spec.TaskRejected, "no such file")}, "Service web can't start"},
		{0, tasks{in(spec.TaskFailed, "exec /x: no such file")}, "Service web can't start"},
		{0, tasks{unpulled}, "Service web can't get its image"},
		{0, tasks{in(spec.TaskStarting, "")}, "Service web is slow to start"},
		{1, tasks{in(spec.TaskRunning, spec.NotListening)}, "Service web has stopped listening"},
		{1, tasks{up, in(spec.TaskPending, "no node has room")}, "Service web has no node to run on"},
	} {
		got := ""
		if p := serviceProblem(service("web", 1, c.running), c.tasks, nil, time.Now()); p != nil {
			got = p.Title
		}
		if got != c.want {
			t.Errorf("case %d: %q, want %q", i, got, c.want)
		}
	}
}

// TestNodeProblems checks that a fault is one problem, and hides no other.
func TestNodeProblems(t *testing.T) {
	nodes := []*shoalv1.NodeInfo{node("a"), node("b"), node("c"), node("d")}
	nodes[0].Unreached, nodes[1].Unreached, nodes[2].Unreached = []string{"c"}, []string{"c"}, []string{"a", "b"}
	nodes[3].Status = spec.NodeDown
	found := []finding{{"b", &check{Name: "disk", Status: levelError, Message: "the disk is full"}}}
	for _, on := range []string{"a", "b", "c"} {
		found = append(found, finding{on, &check{Name: "gossip", Status: levelWarn, Message: "no response from d (192.0.2.4), so tasks move"}},
			finding{on, &check{Name: "limits", Status: levelWarn, Message: "control groups are incomplete, so limits have no effect"}})
	}
	var got []string
	for _, p := range newVerdict(nodeProblems(nodes, found)).List {
		got = append(got, p.Title)
	}
	if want := []string{"Node d is down", "The overlay network (VXLAN) to c is blocked", "b: the disk is full", "3 nodes: control groups are incomplete"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestPartition checks that nodes that take each other for down aren't reported as down.
func TestPartition(t *testing.T) {
	nodes := []*shoalv1.NodeInfo{node("a"), node("b"), node("c")}
	nodes[0].Unreached, nodes[1].Unreached = []string{"b"}, []string{"a"}
	got := nodeProblems(nodes, []finding{
		{"a", &check{Name: "gossip", Status: levelWarn, Message: "no response from b (192.0.2.2), so tasks move"}},
		{"b", &check{Name: "managers", Status: levelWarn, Message: "1 of 3 managers down: a (192.0.2.1)"}},
		{"c", unreachable}})
	if len(got) != 2 || got[0].Title != "a is cut off from b" || got[1].Title != "c: the agent doesn't answer this manager" {
		t.Errorf("got %+v", got)
	}
}

// TestExaminer checks that every node has its turn at a bounded rate, also while many have findings.
func TestExaminer(t *testing.T) {
	e, names := &examiner{}, map[string]string{}
	for i := range 1000 {
		names[fmt.Sprint(i)] = fmt.Sprint("node", i)
	}
	e.admit(names)
	for second := range int64(200) {
		due := e.due(time.Unix(second, 0))
		if len(due) > examineRate {
			t.Fatalf("%d nodes in one second", len(due))
		}
		for _, p := range due {
			p.busy, p.answered, p.checks = false, true, []*check{{Status: levelWarn}}
		}
	}
	if _, examined := e.findings(); examined != 1000 {
		t.Errorf("%d nodes were examined in 200 s", examined)
	}
}
