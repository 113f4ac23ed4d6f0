package play

import (
	"context"
	"strings"

	"github.com/shoalnet/shoal/integration/internal/world"
)

// reinstall boots a machine with an empty data directory, and joins it with its name and address. The join must
// succeed, or name the command that clears its way.
func (t *turn) reinstall(ctx context.Context, n, desk *world.Node) error {
	if err := n.Erase(); err != nil {
		return err
	}
	if err := n.Boot(true); err != nil {
		return err
	}
	t.removed[n.Name] = true
	err := t.world.Join(ctx, n, desk, true)
	if err != nil && !strings.Contains(err.Error(), "shoal node rm") {
		t.report("3/join-fails", n.Name, nil, "%v", err)
	}
	if old := t.before.nodes[n.Name].GetId(); old != "" { // these fail if the join has replaced the node
		t.world.Run(ctx, world.Command{Node: desk, Args: []string{"shoal", "node", "demote", old}})
		t.world.Run(ctx, world.Command{Node: desk, Args: []string{"shoal", "node", "rm", "--force", old}})
	}
	if err == nil {
		return nil
	}
	return world.Await(ctx, func() error { return t.world.Join(ctx, n, desk, true) })
}
