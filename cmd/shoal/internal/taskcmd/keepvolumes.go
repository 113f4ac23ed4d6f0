package taskcmd

import (
	"context"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// keepVolumes has the anonymous volumes of a container outlast its removal, unless it was run with --rm. A node that is
// down can't be told, and removes them when it is back.
func keepVolumes(ctx context.Context, c *cli.Env, t *shoalv1.Task) error {
	if t.GetNode() == "" || t.GetSpec().GetAutoRemove() || t.GetSpec().GetContainer().GetImage() == "" {
		return nil
	}
	there := rpc.OnNode(ctx, t.GetNode())
	list, err := c.Node().VolumeList(there, &shoalv1.VolumeListRequest{})
	var names []string
	for _, v := range list.GetVolumes() {
		if v.GetAnonymous() && slices.Contains(v.GetInUse(), t.GetName()) {
			names = append(names, v.GetName())
		}
	}
	if len(names) > 0 {
		_, err = c.Node().VolumeKeep(there, &shoalv1.VolumeKeepRequest{Names: names})
	}
	if err == nil {
		return nil
	}
	if nodes, _, unlisted := c.Nodes(ctx, t.GetNode()); unlisted == nil && nodes[0].GetStatus() == spec.NodeDown {
		return nil
	}
	return fmt.Errorf("can't keep the anonymous volumes of task %s: %w: try again, or add --volumes to delete them", t.GetName(), err)
}
