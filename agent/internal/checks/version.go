package checks

import (
	"context"
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Version checks that this node and the managers know the same features, and that no node is too old for them.
func Version(_ context.Context, n *doctor.Node, r *doctor.Report) {
	level, waiting := n.Assignment().Levels()
	switch old := tooOld(n.Assignment()); {
	case level > state.Level:
		r.Add("version", doctor.Error(fmt.Sprintf("this node's Shoal is too old: it has feature level %d, and the cluster uses level %d, so new features don't work here", state.Level, level), "upgrade Shoal on this node"))
	case len(old) > 0:
		effect := "so no replicas run there"
		if level < levels.Lowest {
			effect = "and an upgraded leader takes no changes until all managers have a newer one"
		}
		r.Add("version", doctor.Error(fmt.Sprintf("the Shoal on %s is older than %s, %s", spec.Few(old), levels.LowestVersion, effect),
			"upgrade Shoal there, or remove nodes that are gone with 'shoal node rm'"))
	case len(waiting) > 0:
		r.Add("version", doctor.Warn(fmt.Sprintf("some managers run an older version, so the cluster stays at feature level %d instead of %d: %s", level, state.Level, strings.Join(waiting, ", ")),
			"upgrade Shoal there, or remove managers that are gone with 'shoal node rm'"))
	default:
		r.Add("version", doctor.OK(fmt.Sprintf("%s, feature level %d", n.Version, state.Level)))
	}
}

// tooOld returns the names of the nodes that the leader refuses for their version. A worker that is still ready may be
// in the middle of its upgrade.
func tooOld(a *assignment.Assignment) (names []string) {
	if a == nil {
		return nil
	}
	for _, n := range a.Nodes {
		if n.Level < levels.Lowest && (n.Status == spec.NodeDown || n.Role == spec.RoleManager) {
			names = append(names, n.Name)
		}
	}
	return names
}
