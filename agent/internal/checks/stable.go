package checks

import (
	"context"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// StableAddresses names the services whose slots keep their addresses. It says nothing if there is no such service.
func StableAddresses(_ context.Context, n *doctor.Node, r *doctor.Report) {
	var services []string
	for _, s := range n.Cluster().Services {
		if s.Stable {
			services = append(services, s.GetSpec().GetName())
		}
	}
	if len(services) > 0 {
		r.Add("stable addresses", doctor.OK("the slots of "+spec.Few(services)+" keep their addresses"))
	}
}
