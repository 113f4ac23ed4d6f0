package control

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

func numberedNode(i int) spec.Node {
	return spec.Node{ID: fmt.Sprint("id", i), Name: fmt.Sprint("n", i), Addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), ControlPort: 1, GossipPort: 2, Level: state.Level}
}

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

func TestLeaderLooksAtSilentMachines(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		// The first reports. The second has no agent, and the third no machine.
		nodes := []spec.Node{numberedNode(1), numberedNode(2), numberedNode(3)}
		present := func(_ context.Context, at netip.AddrPort) bool { return at.Addr() == nodes[1].Addr }
		var ms machines
		for _, want := range []map[string]spec.Liveness{nil, nil, {"id3": spec.PeerDead}} {
			if got := ms.liveness(t.Context(), nodes, present, func(id string) bool { return id != "id1" }); !maps.Equal(got, want) {
				t.Errorf("dead are %v, want %v", got, want)
			}
			time.Sleep(time.Second)
		}
		if got := ms.liveness(t.Context(), nodes, present, func(string) bool { return false }); len(got) > 0 {
			t.Errorf("all report, and dead are %v", got)
		}
		ms.wg.Wait()
	})
}

func TestSilenceBeginsAtTheJoin(t *testing.T) {
	var tuning Tuning
	tuning.defaults()
	n, lastSeen, joined := numberedNode(2), map[string]time.Time{}, time.Now()
	n.Status = spec.NodeReady
	for down, now := range []time.Time{joined, joined.Add(tuning.DownRegardless + time.Second)} {
		if got := judge([]spec.Node{n}, "id1", silentSince(lastSeen, now), nil, nil, now, tuning); len(got) != down {
			t.Errorf("%s after a node joined, without a report: %v", now.Sub(joined), got)
		}
	}
}
