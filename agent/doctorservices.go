package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/control/state"
)

// listWait is how long doctor waits for the managers' lists.
const listWait = 3 * time.Second

// clusterObjects are what the managers list: all of the cluster.
type clusterObjects struct {
	nodes    []*shoalv1.NodeInfo
	networks []*shoalv1.Network
	services []*shoalv1.Service
	tasks    []*shoalv1.Task
	volumes  *shoalv1.ListVolumesResponse // nil: the leader doesn't say
	whole    bool                         // there are more lists than that of the nodes
}

// doctorObjects asks the leader for its lists, which are nil without lists. A worker gets only
// the nodes.
// unreached are the nodes that reported that they don't reach this one over VXLAN.
// The error says why no leader responds.
func (m *member) doctorObjects(ctx context.Context, lists bool) (o *clusterObjects, unreached []string, noLeader error) {
	ctx, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	self, err := m.client.ListNodes(ctx, connect.NewRequest(&shoalv1.ListNodesRequest{Refs: []string{m.ident.NodeID}}))
	if ctx.Err() != nil {
		return nil, nil, fmt.Errorf("no leader responded within %s", listWait)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, n := range self.Msg.Nodes {
		unreached = append(unreached, n.Unreached...)
	}
	if !lists {
		return nil, unreached, nil
	}
	nodes, err := m.client.ListNodes(ctx, connect.NewRequest(&shoalv1.ListNodesRequest{}))
	if err != nil {
		return nil, unreached, nil
	}
	o = &clusterObjects{nodes: nodes.Msg.Nodes}
	nets, err := m.client.ListNetworks(ctx, connect.NewRequest(&shoalv1.ListNetworksRequest{}))
	if err != nil {
		return o, unreached, nil
	}
	svcs, err := m.client.ListServices(ctx, connect.NewRequest(&shoalv1.ListServicesRequest{}))
	if err != nil {
		return o, unreached, nil
	}
	tasks, err := m.client.ListTasks(ctx, connect.NewRequest(&shoalv1.ListTasksRequest{All: true}))
	if err != nil {
		return o, unreached, nil
	}
	o = &clusterObjects{nodes: nodes.Msg.Nodes, networks: nets.Msg.Networks, services: svcs.Msg.Services, tasks: tasks.Msg.Tasks, whole: true}
	if volumes, err := m.client.ListVolumes(ctx, connect.NewRequest(&shoalv1.ListVolumesRequest{})); err == nil {
		o.volumes = volumes.Msg
	}
	return o, unreached, nil
}

// nameFindings reports names that exist twice, from before they were rejected.
func nameFindings(o *clusterObjects) []finding {
	a, err := assignment.Decode(&shoalv1.AssignmentsResponse{Nodes: o.nodes, Networks: o.networks, Services: o.services, Tasks: o.tasks}, nil)
	if err != nil {
		return []finding{{"warn", "can't read the managers' lists: " + err.Error(), "upgrade Shoal on this node"}}
	}
	var out []finding
	for _, c := range state.Clashes(a.Nodes, a.Networks, a.Services, a.Tasks) {
		out = append(out, finding{"warn", c, "create it again with another name"})
	}
	if out == nil {
		out = []finding{{"ok", "all names are unique", ""}}
	}
	return out
}

// serviceFindings reports the services that have fewer running replicas than they should,
// if a task says why.
func serviceFindings(o *clusterObjects) []finding {
	var out []finding
	for _, p := range client.ServiceProblems(o.services, o.tasks) {
		out = append(out, finding{"warn", fmt.Sprintf("%s has %d of %d replicas: %s", p.Service.GetSpec().GetName(), p.Service.Running, client.Desired(p.Service), p.Reason), p.Hint})
	}
	if out == nil {
		out = []finding{{"ok", "no problems with services", ""}}
	}
	return out
}

// volumeFindings reports the managers' warnings about volumes, but for those that serviceFindings has.
func volumeFindings(o *clusterObjects) []finding {
	if !o.volumes.GetTracked() {
		return nil
	}
	told := map[string]bool{}
	for _, p := range client.ServiceProblems(o.services, o.tasks) {
		told[fmt.Sprintf("replica %s.%d %s", p.Service.GetSpec().GetName(), p.Task.Slot, p.Reason)] = true
	}
	var out []finding
	for _, w := range o.volumes.Warnings {
		if !told[w.Message] {
			out = append(out, finding{"warn", w.Message, w.Hint})
		}
	}
	if len(o.volumes.Warnings) == 0 {
		out = []finding{{"ok", "every replica has its data", ""}}
	}
	return out
}

// oneLine joins a text's lines.
func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
