// Package doctor runs the checks of 'shoal doctor', and has none itself. A part of the agent supplies the checks of
// its own state, package checks has the others, and agent/doctor.go lists them all.
package doctor

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// Check looks at one aspect of a node, and adds what it finds to r. It changes nothing, and bounds its waits.
type Check func(ctx context.Context, n *Node, r *Report)

// Node is what every Check can read of the node. A check that needs more gets it from the list that names it.
type Node struct {
	DataDir string
	Version string // of Shoal
	// Full is true for 'shoal doctor'. It is false for the page, which asks every node, and reads the cluster's
	// lists itself.
	Full bool

	// The fields below are set while the node is in a cluster.

	Self identity.Identity
	// DiskLate is true if the disk of DataDir doesn't answer. Run then goes on without the checks that wait for it.
	DiskLate bool
	// Assignment returns what the managers have assigned to the node, or nil.
	Assignment func() *assignment.Assignment
	// View returns what the node's kernel should have, or nil.
	View func() *spec.View
	// Cluster returns the leader's lists. Only the first call asks for them.
	Cluster func() *Cluster
}

// Run runs the checks in their order, and returns what they have found.
func Run(ctx context.Context, n *Node, checks ...Check) *shoalv1.DoctorResponse {
	r := &Report{resp: &shoalv1.DoctorResponse{}}
	for _, check := range checks {
		if n.DiskLate {
			runBounded(ctx, check, n, r)
		} else {
			check(ctx, n, r)
		}
	}
	if n.Self.InMesh() {
		adviseInMesh(r.resp.GetChecks())
	}
	fold(r.resp.GetChecks(), n.Self.Name)
	return r.resp
}

// checkWait is longer than a check waits for other nodes.
const checkWait = listWait + 4*time.Second

// runBounded runs a check that may wait for a disk, and leaves it out if it does.
func runBounded(ctx context.Context, check Check, n *Node, r *Report) {
	own, done := &Report{resp: &shoalv1.DoctorResponse{}}, make(chan struct{})
	go func() { // ends when the disk answers
		defer close(done)
		check(ctx, n, own)
	}()
	select {
	case <-done:
		proto.Merge(r.resp, own.resp)
	case <-ctx.Done():
	case <-time.After(checkWait):
		r.Add("disk", Warn("a check was left out, because it waits for the disk", "run 'shoal doctor' again when the disk answers"))
	}
}

// adviseInMesh replaces the hints to open the nodes' ports, which in a mesh are all inside of its device.
func adviseInMesh(checks []*shoalv1.DoctorResponse_Check) {
	for _, c := range checks {
		switch c.GetCause().GetCode() {
		case cause.PathBlocked, cause.GossipBlocked, cause.ManagersBlocked:
			c.Hint = findings.OpenMesh
		case cause.NodesSilent:
			c.Hint = "check that the machine is up and its agent runs; if so, " + findings.OpenMesh
		}
	}
}
