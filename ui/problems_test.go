package ui

import (
	"fmt"
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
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
		{0, tasks{in(spec.TaskLost, "node n1 is down")}, "Service web has lost a replica"},
		{0, tasks{in(spec.TaskLost, "node n1 is down"), fresh}, ""},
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

// TestUnplaced checks that the page has the words of doctor, also for a replica that had crashed before.
func TestUnplaced(t *testing.T) {
	lost, waits := task("a", "db", 1, "n3", spec.TaskLost), task("b", "db", 1, "", spec.TaskPending)
	lost.Status.Message = "node node3 is down"
	waits.Status.Message, waits.Attempt, waits.NotBeforeMs = "no node fits: node3 is down; you can start node3", 2, waits.Status.AtMs+1
	db, tasks := service("db", 1, 0), []*shoalv1.Task{lost, waits}
	if p := serviceProblem(db, tasks, nil, time.Now()); p == nil || p.Text != "0 of 1 running. No node fits: node3 is down." || p.Hint != "start node3" {
		t.Errorf("the page has %+v", p)
	}
	if ps := client.ServiceProblems([]*shoalv1.Service{db}, tasks); len(ps) != 1 || ps[0].Reason != "no node fits: node3 is down" || ps[0].Hint != "start node3" {
		t.Errorf("doctor has %+v", ps)
	}
	if got := toTasks(tasks, nil, true)["b"].Failed; got == nil || got.Message != "node3 went down" || client.Note(lost) != got.Message {
		t.Errorf("the lost task is %+v, and in a list %q", got, client.Note(lost))
	}
}

// TestMTUProblems checks that a fault is one problem, however many nodes find it.
func TestMTUProblems(t *testing.T) {
	for want, paths := range map[string]map[string]string{
		"The network to c drops long packets":            {"a": "c", "b": "c", "c": "a, b"},
		"The network to b drops long packets":            {"a": "b", "c": "b"},
		"The network between a and b drops long packets": {"a": "b", "b": "a"},
		"The network between a, b, c drops long packets": {"a": "b, c", "b": "a, c", "c": "a, b"},
	} {
		var found []finding
		for on, others := range paths {
			found = append(found, finding{on, &check{Name: "mtu", Status: levelError, Hint: "raise the MTU",
				Message: "the network between " + on + " and " + others + " drops packets longer than 1300 bytes, but the interfaces have an MTU of 1500, so connections hang"}})
		}
		if got := nodeProblems(nil, found); len(got) != 1 || got[0].Title != want || got[0].Hint != "raise the MTU" {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

// TestOneFaultOneProblem has findings that doctor makes once for each pair of nodes.
func TestOneFaultOneProblem(t *testing.T) {
	tunnel := func(on, others string) finding {
		return finding{on, &check{Name: "encryption", Status: levelError, Message: "no answer by WireGuard from " + others + ", so traffic is lost"}}
	}
	rule := func(from string) finding {
		return finding{"c", &check{Name: "firewall", Status: levelWarn, Message: "packets of " + from + " to port 2377 don't arrive", Hint: "accept " + from}}
	}
	var got []string
	for _, p := range newVerdict(nodeProblems(nil, []finding{tunnel("a", "c"), tunnel("b", "c"), tunnel("c", "a, b"), rule("a"), rule("b")})).List {
		got = append(got, p.Title)
	}
	if want := []string{"c: no answer by WireGuard from a, b", "A firewall on c blocks port 2377"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
