package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/agent/internal/doctor"
)

// Membership reports the node's role and cluster.
func Membership(_ context.Context, n *doctor.Node, r *doctor.Report) {
	r.Add("cluster", doctor.OK(fmt.Sprintf("this node is a %s of cluster %s", n.Self.Role, n.Self.Cluster.ID)))
}
