package taskcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/volumes/volumehome"
	"github.com/shoalnet/shoal/spec"
)

// followVolumes sends a task without a node to the one where services have its volumes. It refuses a task that would
// create an empty copy of such a volume.
func followVolumes(ctx context.Context, c *cli.Env, req *shoalv1.CreateTaskRequest) error {
	container := api.ToContainer(req.GetSpec().GetContainer())
	names := volumehome.Named(container)
	places, err := volumehome.Find(ctx, c.Node(), names...)
	if err != nil || len(names) == 0 {
		return err
	}
	node := places.Self
	if req.GetNode() != "" {
		nodes, _, err := c.Nodes(ctx, req.GetNode())
		if err != nil {
			return err
		}
		node = nodes[0].GetName()
	} else if home, err := homeOf(places, names); err != nil {
		return err
	} else if home != nil {
		where := volumehome.Describe([]*shoalv1.VolumeCopy{home})
		binds := slices.ContainsFunc(container.Mounts, func(m spec.Mount) bool { return m.Type == spec.MountBind })
		switch {
		case home.GetAway() != "":
			return fmt.Errorf("%s: bring that node back, or choose another one with --node", where)
		case binds || len(req.GetPorts()) > 0:
			return fmt.Errorf("%s, and the task also uses a directory or a port of its node: choose the node with --node", where)
		}
		fmt.Fprintf(c.Err, "note: %s, so the task runs there\n", where)
		req.Node, node = home.GetNode(), home.GetNodeName()
	}
	warnings, err := places.Check(names, node)
	for _, text := range warnings {
		fmt.Fprintf(c.Err, "warning: %s\n", text)
	}
	return err
}

// homeOf returns a copy on the other node that has the volumes, or nil if the task stays on this one.
func homeOf(places volumehome.Places, names []string) (home *shoalv1.VolumeCopy, _ error) {
	for _, name := range names {
		if away := places.Elsewhere(name, false); len(away) == 1 && home == nil {
			home = away[0]
		}
	}
	for _, name := range names {
		if used := places.InUse(name); home != nil && len(used) == 1 && used[0].GetNode() != home.GetNode() {
			return nil, fmt.Errorf("%s, but %s: choose the node with --node", volumehome.Describe([]*shoalv1.VolumeCopy{home}),
				volumehome.Describe(used))
		}
		if home != nil && places.Exists(name) && len(places.InUse(name)) == 0 {
			return nil, fmt.Errorf("%s, but volume %s is on %s: choose the node with --node",
				volumehome.Describe([]*shoalv1.VolumeCopy{home}), name, places.Self)
		}
	}
	return home, nil
}
