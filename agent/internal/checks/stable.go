package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// StableAddresses names the services whose slots keep their addresses, and warns of nodes that don't know the feature.
// It says nothing if there is no such service.
func StableAddresses(_ context.Context, n *doctor.Node, r *doctor.Report) {
	c := n.Cluster()
	var services, old []string
	for _, s := range c.Services {
		if s.Stable {
			services = append(services, s.GetSpec().GetName())
		}
	}
	if len(services) == 0 {
		return
	}
	for _, x := range c.Nodes {
		if x.Level < spec.LevelStableAddresses {
			old = append(old, x.Name)
		}
	}
	text := "the slots of " + spec.Few(services) + " keep their addresses"
	if len(old) == 0 {
		r.Add("stable addresses", doctor.OK(text))
		return
	}
	r.Add("stable addresses", doctor.Warn(
		fmt.Sprintf("%s, but the older Shoal on %s can take a replaced task for its successor", text, spec.Few(old)),
		"upgrade Shoal on "+spec.Few(old)))
}
