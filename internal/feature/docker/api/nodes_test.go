package api

import (
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	moby "github.com/moby/moby/client"
)

func TestNodes(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	worker := newNode(t, "n-2")
	n.fails(503, "already part of a swarm", errOf(n.SwarmInit(ctx, moby.SwarmInitOptions{})))
	worker.fails(503, `Use "docker swarm init"`, errOf(worker.NodeList(ctx, moby.NodeListOptions{})))
	cluster, err := n.SwarmInspect(ctx, moby.SwarmInspectOptions{})
	must(t, err)
	worker.succeeds(http.StatusOK, errOf(worker.SwarmJoin(ctx,
		moby.SwarmJoinOptions{RemoteAddrs: []string{n.addr.String()}, JoinToken: cluster.Swarm.JoinTokens.Worker})))
	worker.fails(503, "Worker nodes can't be used", errOf(worker.ServiceList(ctx, moby.ServiceListOptions{})))

	node := func(ref string) swarm.Node {
		got, err := n.NodeInspect(ctx, ref, moby.NodeInspectOptions{})
		n.succeeds(http.StatusOK, err)
		return got.Node
	}
	sameJSON(t, "the manager", node("n-1").ManagerStatus,
		swarm.ManagerStatus{Leader: true, Reachability: swarm.ReachabilityReachable, Addr: n.addr.String()})
	sameJSON(t, "its root certificate", node("n-1").Description.TLSInfo, cluster.Swarm.TLSInfo)
	info, err := n.Info(ctx, moby.InfoOptions{})
	must(t, err)
	if s := info.Info.Swarm; s.NodeID != node("n-1").ID || s.Nodes != 2 || s.Managers != 1 || !s.ControlAvailable {
		t.Errorf("info: %+v", s)
	}

	// A node's own reports change its version, too. A client then reads the node again.
	update := func(s swarm.NodeSpec) (err error) {
		n.await("an update has the current version", func() error {
			err = errOf(n.NodeUpdate(ctx, "n-2", moby.NodeUpdateOptions{Version: node("n-2").Version, Spec: s}))
			if n.code.Load() == http.StatusInternalServerError {
				return err
			}
			return nil
		})
		return err
	}
	want := swarm.NodeSpec{Role: swarm.NodeRoleWorker, Availability: swarm.NodeAvailabilityDrain}
	for _, want.Labels = range []map[string]string{{"old": "1", "disk": "hdd"}, {"disk": "ssd"}} {
		n.succeeds(http.StatusOK, update(want))
		sameJSON(t, "the worker", node("n-2").Spec, want)
	}
	n.fails(400, "asleep", update(swarm.NodeSpec{Availability: "asleep"}))
	n.fails(500, "update out of sequence", errOf(n.NodeUpdate(ctx, "n-2", moby.NodeUpdateOptions{Spec: want})))

	list := func(f moby.Filters) ([]string, error) {
		got, err := n.NodeList(ctx, moby.NodeListOptions{Filters: f})
		return namesOf(got.Items, func(n swarm.Node) string { return n.Description.Hostname }), err
	}
	n.lists(list, map[string]string{
		"": "n-1 n-2", "role=manager": "n-1", "role=worker": "n-2", "name=n-2": "n-2", "id=" + node("n-1").ID: "n-1",
		"node.label=disk=ssd": "n-2", "label=disk": "", "membership=accepted": "n-1 n-2", "membership=pending": "",
	})
	n.fails(400, "invalid role filter: 'boss'", errOf(list(filter("role=boss"))))

	n.fails(400, "--force", errOf(n.NodeRemove(ctx, "n-2", moby.NodeRemoveOptions{})))
	n.succeeds(http.StatusOK, errOf(n.NodeRemove(ctx, "n-2", moby.NodeRemoveOptions{Force: true})))
	n.fails(404, "node n-2 not found", errOf(n.NodeInspect(ctx, "n-2", moby.NodeInspectOptions{})))
}

func TestSwarm(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	tokens := func() swarm.JoinTokens {
		got, err := n.SwarmInspect(ctx, moby.SwarmInspectOptions{})
		must(t, err)
		return got.Swarm.JoinTokens
	}
	was := tokens()
	n.succeeds(http.StatusOK, errOf(n.SwarmUpdate(ctx, moby.SwarmUpdateOptions{RotateWorkerToken: true})))
	if is := tokens(); is.Worker == was.Worker || is.Manager != was.Manager {
		t.Errorf("the tokens were %v, and are %v", was, is)
	}
	before, err := n.SwarmInspect(ctx, moby.SwarmInspectOptions{})
	must(t, err)
	change := moby.SwarmUpdateOptions{Version: before.Swarm.Version, Spec: before.Swarm.Spec}
	change.Spec.Orchestration.TaskHistoryRetentionLimit = new(int64(2))
	n.succeeds(http.StatusOK, errOf(n.SwarmUpdate(ctx, change)))
	after, err := n.SwarmInspect(ctx, moby.SwarmInspectOptions{})
	must(t, err)
	sameJSON(t, "the settings", after.Swarm.Spec, change.Spec)
	n.fails(500, "update out of sequence", errOf(n.SwarmUpdate(ctx, change)))
	n.fails(503, "--force", errOf(n.SwarmLeave(ctx, moby.SwarmLeaveOptions{})))
	n.succeeds(http.StatusOK, errOf(n.SwarmLeave(ctx, moby.SwarmLeaveOptions{Force: true})))
	if ping, err := n.Ping(ctx, moby.PingOptions{}); err != nil || ping.SwarmStatus.NodeState != "inactive" {
		t.Errorf("ping after leaving: %+v, %v", ping.SwarmStatus, err)
	}
}
