package checks

import (
	"context"
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/state"
)

// Version checks that this node and the managers know the same features.
func Version(_ context.Context, n *doctor.Node, r *doctor.Report) {
	switch level, waiting := n.Assignment().Levels(); {
	case level > state.Level:
		r.Add("version", doctor.Error(fmt.Sprintf("this node's Shoal is too old: it has feature level %d, and the cluster uses level %d, so new features don't work here", state.Level, level), "upgrade Shoal on this node"))
	case len(waiting) > 0:
		r.Add("version", doctor.Warn(fmt.Sprintf("some managers run an older version, so the cluster stays at feature level %d instead of %d: %s", level, state.Level, strings.Join(waiting, ", ")),
			"upgrade Shoal there, or remove managers that are gone with 'shoal node rm'"))
	default:
		r.Add("version", doctor.OK(fmt.Sprintf("%s, feature level %d", n.Version, state.Level)))
	}
}
