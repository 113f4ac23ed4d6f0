package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Membership reports the node's role and cluster.
func Membership(_ context.Context, n *doctor.Node, r *doctor.Report) {
	r.Add("cluster", doctor.OK(fmt.Sprintf("this node is a %s of cluster %s", n.Self.Role, n.Self.Cluster.ID)))
}

// Namesakes names the nodes that are down, and whose machines have joined again under their names.
func Namesakes(_ context.Context, n *doctor.Node, r *doctor.Report) {
	a := n.Assignment()
	if a == nil {
		return
	}
	ready := map[string]bool{}
	for i := range a.Nodes {
		if x := &a.Nodes[i]; x.Status == spec.NodeReady {
			ready[x.Name] = true
		}
	}
	for i := range a.Nodes {
		if x := &a.Nodes[i]; x.Status == spec.NodeDown && ready[x.Name] {
			r.Add("cluster", doctor.Warn(x.Name+" is listed twice, because it has joined again",
				"remove the earlier one with "+advice.RemoveNamesake.For(x.ID)))
		}
	}
}
