package checks

import (
	"context"
	"fmt"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Docker reports what keeps containers of Docker Engine off the networks, and advises a container scope. problems may be nil.
func Docker(problems func() []string) doctor.Check {
	return func(_ context.Context, n *doctor.Node, r *doctor.Report) {
		adviseScope(n, r)
		if problems != nil {
			for _, f := range problems() {
				r.Add("docker", doctor.Warn(f, ""))
			}
		}
	}
}

// remoteChangeTime is how long doctor mentions a change of another node's container.
const remoteChangeTime = 7 * 24 * time.Hour

// adviseScope advises keeping names to their nodes after a call has changed another node's container, unless
// somebody has chosen a scope.
func adviseScope(n *doctor.Node, r *doctor.Report) {
	shown := n.Cluster().Settings
	c := shown.GetRemoteChange()
	if c == nil || shown.GetContainerScope() != "" || time.Since(time.UnixMilli(c.GetAtMs())) > remoteChangeTime {
		return
	}
	r.Add("docker", doctor.Warn(
		fmt.Sprintf("a call at the Docker socket of %s has changed container %s of node %s (%s)", c.GetFrom(), c.GetName(), c.GetNode(), c.GetAction()),
		fmt.Sprintf("if a script meant its own node's container, keep names to their nodes with %s; otherwise choose the scope %s",
			advice.KeepNamesToNodes.For(), spec.ScopeCluster)))
}
