package solo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Bring has the managers of a cluster take over the containers and networks of a node that has just joined them. It
// returns the containers as that cluster has them.
func Bring(
	ctx context.Context, own rpc.ControlClient, managers []rpc.ControlClient, node string,
) ([]spec.Task, error) {
	tasks, nets, err := holdings(ctx, own)
	if err != nil {
		return nil, err
	}
	keepToBridge(tasks, nets, node)
	slices.SortStableFunc(tasks, func(a, b *shoalv1.Task) int { // one that shares a network comes after its owner
		return cmp.Compare(a.GetCreatedMs(), b.GetCreatedMs())
	})
	err = errors.New("no manager is known")
	for _, m := range managers { // one of them leads
		var resp *shoalv1.AdoptResponse
		if resp, err = m.Adopt(ctx, &shoalv1.AdoptRequest{Node: node, Networks: nets, Tasks: tasks}); err == nil {
			return toTasks(resp.Tasks)
		}
		if connect.CodeOf(err) != connect.CodeUnavailable {
			break
		}
	}
	if wire, ok := errors.AsType[*connect.Error](err); ok {
		err = errors.New(wire.Message())
	}
	return nil, fmt.Errorf("the cluster can't take over this node's own containers and networks: %w; rename or remove them "+
		"with the docker command, or remove all of them with 'shoal leave --force'", err)
}

// keepToBridge makes the node's bridge that of its new ID. A container on that bridge leaves the default network, which
// would become the cluster's.
func keepToBridge(tasks []*shoalv1.Task, nets []*shoalv1.Network, node string) {
	i := slices.IndexFunc(nets, isBridge)
	if i < 0 {
		return
	}
	bridge := nets[i]
	bridge.Name = spec.NodeBridge(node)
	for _, t := range tasks {
		if !slices.ContainsFunc(t.GetAttachments(), func(a *shoalv1.Attachment) bool { return a.GetNetwork() == bridge.GetId() }) {
			continue
		}
		t.Attachments = slices.DeleteFunc(t.Attachments, func(a *shoalv1.Attachment) bool {
			return !slices.ContainsFunc(nets, func(n *shoalv1.Network) bool { return n.GetId() == a.GetNetwork() })
		})
	}
}

func toTasks(wire []*shoalv1.Task) (out []spec.Task, _ error) {
	for _, w := range wire {
		t, err := api.ToTask(w)
		if err != nil {
			return nil, err
		}
		out = append(out, t)
	}
	slices.SortFunc(out, func(a, b spec.Task) int { return cmp.Compare(a.ID, b.ID) })
	return out, nil
}
