package volumecmd

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/volumes/volumehome"
	"github.com/shoalnet/shoal/spec"
)

// backupNode returns the ID of the node for an export or an import, or "" for this node. Unless the user has named a
// node by ref, that is the one whose copy is in use.
func backupNode(ctx context.Context, c *cli.Env, volume, ref string, imports bool) (string, error) {
	places, err := volumehome.Find(ctx, c.Node(), volume)
	if err != nil {
		return "", err
	}
	if places.Unanswered && ref == places.Self { // only a manager could look the name up
		return "", nil
	}
	if ref != "" {
		nodes, _, err := c.Nodes(ctx, ref)
		if err != nil {
			return "", err
		}
		if text := places.Mismatch(volume, nodes[0].GetName()); text != "" && (!imports || !missed(ctx, c, places, volume)) {
			if used := places.InUse(volume)[0]; imports && used.GetAway() != "" {
				text += ", and takes over if " + used.GetNodeName() + " is removed"
			}
			fmt.Fprintf(c.Err, "warning: %s\n", text)
		}
		return nodes[0].GetId(), nil
	}
	meant := places.Elsewhere(volume, !imports)
	if writer := places.Writer(volume); writer != nil && writer.GetNodeName() != places.Self {
		meant = []*shoalv1.VolumeCopy{writer} // only its node can pause it
	}
	switch {
	case places.Unanswered:
		return "", fmt.Errorf("no manager answers, so it is unknown whether the copy of volume %s on this node is the one in use: "+
			"to take it anyway, add --node %s", volume, places.Self)
	case len(meant) == 0:
		if text := cmp.Or(places.Mismatch(volume, places.Self), places.Rival(volume)); text != "" {
			return "", fmt.Errorf("%s: choose a node with --node", text)
		}
		return "", nil
	case len(meant) > 1:
		return "", fmt.Errorf("%s: choose a node with --node", volumehome.Describe(meant))
	case meant[0].GetAway() == "":
		fmt.Fprintf(c.Err, "note: %s\n", volumehome.Describe(meant))
		return meant[0].GetNode(), nil
	}
	if imports { // a node may have been installed anew under its name
		if nodes, _, err := c.Nodes(ctx, meant[0].GetNodeName()); err == nil && nodes[0].GetStatus() == spec.NodeReady {
			return nodes[0].GetId(), nil
		}
	}
	return "", fmt.Errorf("%s: bring that node back, or choose another one with --node", volumehome.Describe(meant))
}

// missed reports whether the copy in use is lost or its node was removed. An import on any node then takes its place.
func missed(ctx context.Context, c *cli.Env, places volumehome.Places, volume string) bool {
	used := places.InUse(volume)[0]
	if used.GetLost() || used.GetAway() == "" {
		return used.GetLost()
	}
	_, _, err := c.Nodes(ctx, used.GetNode())
	return connect.CodeOf(err) == connect.CodeNotFound
}

// onVolumeNode declares the --node of a command that uses backupNode.
func onVolumeNode(c *cli.Env, cmd *cobra.Command, node *string) {
	c.OnNode(cmd, node)
	cmd.Flags().Lookup("node").Usage = "node, by name or ID (default: the one whose copy is in use, or else this one)"
}
