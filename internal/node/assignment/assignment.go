// Package assignment holds what the managers have assigned to a node, and follows the leader's stream of changes.
package assignment

import (
	"time"

	"github.com/shoalnet/shoal/internal/model/distance"
	"github.com/shoalnet/shoal/internal/model/pace"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Assignment is what the managers last assigned to this node. It is also the format of the
// cache on disk. It is never changed once in use, and its own methods accept a nil receiver.
type Assignment struct {
	dataplane.Assignment
	Trust         *Trust `json:"trust,omitempty"`     // nil: unchanged. Known from init or join on, while Index is still 0
	Mesh          bool   `json:"-"`                   // the cluster has the mesh; the node's identity keeps that
	MeshIsolation string `json:"-"`                   // the same
	PlainTCP      bool   `json:"plain_tcp,omitempty"` // busy connections may leave the tunnel
}

// Plane returns the part that the data plane uses.
func (a *Assignment) Plane() *dataplane.Assignment {
	if a == nil {
		return nil
	}
	return &a.Assignment
}

// AllServices returns the services.
func (a *Assignment) AllServices() *spec.Catalog { return a.Plane().AllServices() }

// Known reports whether the managers have assigned anything.
func (a *Assignment) Known() bool { return a.Plane().Known() }

// ReportEvery returns the time between reports without news.
func (a *Assignment) ReportEvery() time.Duration {
	if a != nil && a.Large {
		return ReportInterval * pace.Reports(len(a.Nodes))
	}
	return ReportInterval
}

// ReportInterval is the time between a node's signs of life. The leader suspects a node after 3 s of silence.
const ReportInterval = time.Second

// AloneAfter is the silence of the managers after which a node acts without them. It is longer than they take to
// elect another leader.
const AloneAfter = 5 * time.Second

// IsLarge reports whether the managers have said that the cluster is large.
func (a *Assignment) IsLarge() bool { return a != nil && a.Large }

// Patience returns how long to wait for the leader. A large cluster waits longer: if its nodes all
// gave up on a slow leader and connected again, they would keep it slow. The connection's keepalives
// find a leader that is gone. A cluster with the mesh waits longer, too: the leader may be far away.
func (a *Assignment) Patience(usual time.Duration) time.Duration {
	if a.IsLarge() {
		return min(5*usual, 10*time.Second)
	}
	if a != nil && distance.AnyMeshed(a.Nodes) {
		return 2 * usual
	}
	return usual
}

// ClusterLevel returns the cluster's feature level, or 0 if it is unknown.
func (a *Assignment) ClusterLevel() int {
	if a == nil {
		return 0
	}
	return a.Level
}

// Levels returns the cluster's feature level, and the managers that keep it below the level of this build.
func (a *Assignment) Levels() (level int, waiting []string) {
	if a == nil {
		return 0, nil
	}
	if a.Level < state.Level {
		for _, l := range state.BehindOf(a.Nodes, state.Level) {
			waiting = append(waiting, state.Laggards{l}.String())
		}
	}
	return a.Level, waiting
}

// NodeName returns the name of a node, or its ID if the node is unknown.
func (a *Assignment) NodeName(id string) string {
	if a != nil {
		for _, n := range a.Nodes {
			if n.ID == id {
				return n.Name
			}
		}
	}
	return id
}
