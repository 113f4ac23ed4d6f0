package problems

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func node(name string) *shoalv1.NodeInfo {
	return &shoalv1.NodeInfo{Id: name, Name: name, Role: spec.RoleWorker, Status: spec.NodeReady, Availability: spec.AvailabilityActive}
}

// because returns a cause as the API has it.
func because(code string, args ...string) *shoalv1.Cause { return api.Cause(cause.New(code, args...)) }

// silent returns a node's finding that another one doesn't respond.
func silent(on, other string) Finding {
	return Found(on, &check{Name: "gossip", Status: LevelWarn, Message: "no response from " + other + ", so tasks move",
		Cause: because(cause.NodesSilent, cause.Nodes, other)})
}

// tunnel returns a node's finding that others don't answer by WireGuard.
func tunnel(on string, others ...string) Finding {
	return Found(on, &check{Name: "encryption", Status: LevelError,
		Message: "no answer by WireGuard from " + strings.Join(others, ", ") + ", so traffic is lost",
		Cause:   because(cause.TunnelsSilent, cause.Nodes, cause.List(others...))})
}

// shortPaths returns a node's finding that long packets don't reach others.
func shortPaths(on string, others ...string) Finding {
	why := cause.New(cause.ShortPaths, cause.Node, on, cause.Nodes, cause.List(others...), cause.Size, "1300", cause.MTU, "1500")
	return Found(on, &check{Name: "mtu", Status: LevelError, Hint: "raise the MTU", Cause: api.Cause(why),
		Message: "the network between " + on + " and " + strings.Join(others, ", ") + " " + cause.Drops(why)})
}

func TestServiceProblem(t *testing.T) {
	type tasks = []*shoalv1.Task
	in := func(state spec.TaskState, code string, args ...string) *shoalv1.Task {
		why := cause.New(code, args...)
		return &shoalv1.Task{Id: "t", Name: "web.1.t", Service: "web", Slot: 1, Node: "n1", Desired: spec.DesiredRunning, CreatedMs: 1,
			Spec:   &shoalv1.TaskSpec{},
			Status: &shoalv1.TaskStatus{State: state.String(), Message: cause.Text(why), Cause: api.Cause(why), AtMs: time.Now().UnixMilli()}}
	}
	up, crash := in(spec.TaskRunning, ""), in(spec.TaskFailed, cause.Exited, cause.ExitCode, "1")
	corrected, fresh := in(spec.TaskFailed, ""), in(spec.TaskStarting, "")
	corrected.Revision, fresh.CreatedMs = 9, time.Now().UnixMilli()
	unpulled := in(spec.TaskFailed, cause.NoImage, cause.Detail, "node n1: image x:1: not found")
	unpulled.Spec.Container = &shoalv1.Container{Image: "x:1"}
	reworded := in(spec.TaskFailed, cause.OutOfMemory, cause.Detail, "unhealthy: but these words don't count")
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
		{0, tasks{in(spec.TaskLost, cause.NodeDown, cause.Node, "n1")}, "Service web has lost a replica"},
		{0, tasks{in(spec.TaskLost, cause.NodeDown, cause.Node, "n1"), fresh}, ""},
		{0, tasks{in(spec.TaskComplete, "")}, "Service web exits instead of running"},
		{0, tasks{in(spec.TaskRejected, cause.Other, cause.Detail, "no such file")}, "Service web can't start"},
		{0, tasks{in(spec.TaskFailed, cause.CantStart, cause.Detail, "exec /x: no such file")}, "Service web can't start"},
		{0, tasks{reworded}, "Service web runs out of memory"},
		{0, tasks{unpulled}, "Service web can't get its image"},
		{0, tasks{in(spec.TaskStarting, "")}, "Service web is slow to start"},
		{1, tasks{in(spec.TaskRunning, cause.NotListening)}, "Service web has stopped listening"},
		{1, tasks{up, in(spec.TaskPending, cause.NoNode, cause.Detail, "no node has room")}, "Service web has no node to run on"},
	} {
		got := ""
		web := &shoalv1.Service{Id: "web", Running: c.running, Spec: &shoalv1.ServiceSpec{Name: "web", Replicas: 1}}
		if p := OfService(web, c.tasks, nil, time.Now()); p != nil {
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
	found := []Finding{Found("b", &check{Name: "disk", Status: LevelError, Message: "the disk is full"})}
	for _, on := range []string{"a", "b", "c"} {
		found = append(found, silent(on, "d"),
			Found(on, &check{Name: "limits", Status: LevelWarn, Message: "control groups are incomplete, so limits have no effect"}))
	}
	var got []string
	for _, p := range NewVerdict(OfNodes(nodes, found)).List {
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
	got := OfNodes(nodes, []Finding{
		silent("a", "b"),
		Found("b", &check{Name: "managers", Status: LevelWarn, Message: "1 of 3 managers down: a (192.0.2.1)",
			Cause: because(cause.ManagersDown, cause.Nodes, "a")}),
		Found("c", Unreachable)})
	if len(got) != 2 || got[0].Title != "a is cut off from b" || got[1].Title != "c: the agent doesn't answer this manager" {
		t.Errorf("got %+v", got)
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
		var found []Finding
		for on, others := range paths {
			found = append(found, shortPaths(on, strings.Split(others, ", ")...))
		}
		if got := OfNodes(nil, found); len(got) != 1 || got[0].Title != want || got[0].Hint != "raise the MTU" {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

// TestOneFaultOneProblem has findings that doctor makes once for each pair of nodes.
func TestOneFaultOneProblem(t *testing.T) {
	rule := func(from string) Finding {
		return Found("c", &check{Name: "firewall", Status: LevelWarn, Message: "packets of " + from + " to port 2377 don't arrive", Hint: "accept " + from,
			Cause: because(cause.PortBlocked, cause.Port, "2377")})
	}
	var got []string
	for _, p := range NewVerdict(OfNodes(nil, []Finding{tunnel("a", "c"), tunnel("b", "c"), tunnel("c", "a", "b"), rule("a"), rule("b")})).List {
		got = append(got, p.Title)
	}
	if want := []string{"c: no answer by WireGuard from a, b", "A firewall on c blocks port 2377"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
