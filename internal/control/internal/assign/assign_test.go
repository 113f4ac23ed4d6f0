package assign

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/filled"
	"github.com/shoalnet/shoal/spec"
)

func TestAssignmentsOfALargeCluster(t *testing.T) {
	st, now := state.New(), time.Now()
	apply := func(c state.Command) {
		t.Helper()
		if r := st.Apply(st.Index()+1, c.Stamped(state.Level)); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	join := func(i int) { apply(state.Command{UpsertNode: &state.UpsertNode{Node: numberedNode(i)}}) }
	run := func(i int) {
		apply(state.Command{CreateTask: &state.CreateTask{ID: spec.NewID(), Name: fmt.Sprint("t", i), Node: numberedNode(i).ID, Spec: spec.TaskSpec{Command: []string{"true"}}}})
	}
	a := &assigner{req: &shoalv1.AssignmentsRequest{Node: "id1", Deltas: true}, largeAbove: 2}
	expect := func(after, want string) *shoalv1.AssignmentsResponse {
		t.Helper()
		got := "nothing"
		msg, err := a.next(st, now)
		if msg != nil {
			got = fmt.Sprintf("large %t, %d nodes, %d gone", msg.Large, len(msg.Nodes), len(msg.Gone))
			for _, h := range msg.Hosts {
				got += fmt.Sprint(", hosts ", h.Nodes)
			}
		}
		if err != nil || got != want {
			t.Fatalf("after %s the node gets %s, want %s: %v", after, got, want, err)
		}
		return msg
	}
	apply(state.Command{InitCluster: &state.InitCluster{Cluster: state.Cluster{ID: "c"}, DefaultNetwork: spec.NewID(), Level: state.Level}})
	join(1)
	join(2)
	run(1)
	expect("its start", "large false, 2 nodes, 0 gone")
	join(3)
	expect("the cluster became large", "large true, 1 nodes, 0 gone, hosts [id1]")
	join(4)
	join(5)
	expect("two strangers joined", "nothing")
	now = now.Add(5 * listDelay)
	expect("a while", "large true, 2 nodes, 0 gone")
	join(6)
	run(6)
	expect("a new partner", "large true, 1 nodes, 0 gone, hosts [id1 id6]")
	apply(state.Command{RemoveNode: &state.RemoveNode{Ref: "id5", Force: true}})
	expect("a stranger was removed", "large true, 0 nodes, 1 gone")

	had := st.Nodes()
	join(7)
	a = &assigner{req: &shoalv1.AssignmentsRequest{Node: "id1", Deltas: true, NodesSince: a.sent}, largeAbove: 2}
	if sum := expect("a new leader", "large true, 1 nodes, 0 gone, hosts [id1 id6]").GetNodesSum(); sum != state.NodesSum(st.Nodes()) || sum == state.NodesSum(had) {
		t.Errorf("the sum %d is not that of the current list of nodes", sum)
	}
}

func numberedNode(i int) spec.Node {
	return spec.Node{ID: fmt.Sprint("id", i), Name: fmt.Sprint("n", i), Addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), ControlPort: 1, GossipPort: 2, Level: state.Level}
}

// TestAssignmentIsWhole: nothing of an assignment is forgotten on its way to a node.
func TestAssignmentIsWhole(t *testing.T) {
	m := assignment(filled.Value[state.Delta]()).ProtoReflect()
	var look func(m protoreflect.Message)
	look = func(m protoreflect.Message) {
		fields := m.Descriptor().Fields()
		for i := range fields.Len() {
			f := fields.Get(i)
			if !m.Has(f) {
				switch f.FullName() {
				case "shoal.v1.AssignmentsResponse.unchanged", "shoal.v1.AssignmentsResponse.rest_ms", // of a sign of life
					// What the stream adds: see TestAssignmentsOfALargeCluster.
					"shoal.v1.AssignmentsResponse.large", "shoal.v1.AssignmentsResponse.hosts", "shoal.v1.AssignmentsResponse.nodes_sum",
					// What the leader tells people.
					"shoal.v1.Service.next_run_ms", "shoal.v1.Service.overrun_ms", "shoal.v1.Service.schedule_zone",
					"shoal.v1.Service.warnings", "shoal.v1.Service.misfits", "shoal.v1.Network.warnings", "shoal.v1.Task.held",
					"shoal.v1.Task.ended_for", "shoal.v1.NodeInfo.reserved_nano_cpus", "shoal.v1.NodeInfo.reserved_memory",
					"shoal.v1.Task.volume_note", "shoal.v1.Task.finding", "shoal.v1.NodeInfo.findings", "shoal.v1.Network.encrypting_waits",
					"shoal.v1.Task.faults", "shoal.v1.Task.revision", "shoal.v1.Service.revision", "shoal.v1.Service.running", "shoal.v1.Service.stale", "shoal.v1.Service.behind", "shoal.v1.Service.faults", "shoal.v1.Service.desired", "shoal.v1.Service.completed", "shoal.v1.Service.to_complete",
					"shoal.v1.CanaryCounts.waiting", // only in what nodes report
					"shoal.v1.Task.canary", "shoal.v1.Canary.desired", "shoal.v1.Canary.running", "shoal.v1.Address.status",
					"shoal.v1.NodeInfo.leader", "shoal.v1.NodeInfo.unreached", "shoal.v1.NodeInfo.ways", "shoal.v1.NodeInfo.voter":
				default:
					t.Errorf("%s is not set", f.FullName())
				}
				continue
			}
			if f.Message() == nil || f.IsMap() {
				continue
			}
			if f.IsList() {
				look(m.Get(f).List().Get(0).Message())
			} else {
				look(m.Get(f).Message())
			}
		}
	}
	look(m)
}
