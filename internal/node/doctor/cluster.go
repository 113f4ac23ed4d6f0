package doctor

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// listWait is how long doctor waits for the managers' lists.
const listWait = 3 * time.Second

// Cluster is what the leader lists. A worker gets only the nodes, and no node gets lists unless Node.Full is set.
type Cluster struct {
	NoLeader  error    // why no leader responds; nil: one does
	Unlisted  error    // why the leader has responded, but not with all lists
	Unreached []string // nodes that report that they don't reach this one over VXLAN

	HasNodes bool
	Nodes    []*shoalv1.NodeInfo

	HasAll   bool // the lists below are there, too
	Networks []*shoalv1.Network
	Services []*shoalv1.Service
	Tasks    []*shoalv1.Task
	Volumes  *shoalv1.ListVolumesResponse // nil: the leader doesn't say
}

// AskLeader returns what the leader knows of the node with an ID. With full, it also asks for all lists.
func AskLeader(ctx context.Context, leader rpc.ControlClient, node string, full bool) *Cluster {
	ctx, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	self, err := leader.ListNodes(ctx, &shoalv1.ListNodesRequest{Refs: []string{node}})
	if ctx.Err() != nil {
		err = fmt.Errorf("no leader responded within %s", listWait)
	}
	c := &Cluster{NoLeader: err}
	if err != nil {
		return c
	}
	for _, n := range self.Nodes {
		c.Unreached = append(c.Unreached, n.Unreached...)
	}
	if full {
		err = c.list(ctx, leader)
	}
	// Other errors are refusals, which a worker gets.
	if code := connect.CodeOf(err); code == connect.CodeDeadlineExceeded || code == connect.CodeUnavailable {
		c.Unlisted = err
	}
	return c
}

// list fills in as many lists as the leader gives.
func (c *Cluster) list(ctx context.Context, leader rpc.ControlClient) error {
	nodes, err := leader.ListNodes(ctx, &shoalv1.ListNodesRequest{})
	if err != nil {
		return err
	}
	c.HasNodes, c.Nodes = true, nodes.Nodes
	nets, err := leader.ListNetworks(ctx, &shoalv1.ListNetworksRequest{})
	if err != nil {
		return err
	}
	svcs, err := leader.ListServices(ctx, &shoalv1.ListServicesRequest{})
	if err != nil {
		return err
	}
	tasks, err := leader.ListTasks(ctx, &shoalv1.ListTasksRequest{All: true})
	if err != nil {
		return err
	}
	c.HasAll, c.Networks, c.Services, c.Tasks = true, nets.Networks, svcs.Services, tasks.Tasks
	volumes, err := leader.ListVolumes(ctx, &shoalv1.ListVolumesRequest{})
	if err != nil {
		return err
	}
	c.Volumes = volumes
	return nil
}
