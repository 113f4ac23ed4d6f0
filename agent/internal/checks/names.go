package checks

import (
	"context"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/state"
)

// Names checks that no name exists twice in the cluster.
func Names(_ context.Context, n *doctor.Node, r *doctor.Report) {
	if c := n.Cluster(); c.HasAll {
		r.Add("names", nameFindings(c)...)
	}
}

// nameFindings reports names that exist twice, from before they were rejected.
func nameFindings(o *doctor.Cluster) []doctor.Finding {
	a, err := assignment.Decode(&shoalv1.AssignmentsResponse{Nodes: o.Nodes, Networks: o.Networks, Services: o.Services, Tasks: o.Tasks}, nil)
	if err != nil {
		return []doctor.Finding{doctor.Warn("can't read the managers' lists: "+err.Error(), "upgrade Shoal on this node")}
	}
	var out []doctor.Finding
	services := a.AllServices().Copies()
	for _, c := range state.Clashes(a.Nodes, a.Networks, services, a.Tasks) {
		out = append(out, doctor.Warn(c, "create it again with another name"))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("all names are unique")}
	}
	return out
}
