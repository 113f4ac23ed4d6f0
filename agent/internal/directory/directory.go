// Package directory knows the other nodes of a cluster: their roles, their addresses, and whether they are up. It
// tells gossip whom to trust.
package directory

import (
	"crypto"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/assignment"
)

// Config is what a Directory needs of its node.
type Config struct {
	Node       string // ID
	Assignment func() *assignment.Assignment
	// SavedManagers returns the managers' control addresses as the node has them on disk.
	SavedManagers func() []string
	// MovedManagers returns the control addresses of those that are no longer where the lists say. It may be nil.
	MovedManagers func() []string
	Manager       func() *control.Manager // returns the node's own manager, or nil
	Changed       func()                  // is called when the node has other gossip keys
	Log           *slog.Logger
}

// Directory knows the nodes of a cluster, from the assignment, gossip and the node's own manager.
type Directory struct {
	cfg   Config
	g     atomic.Pointer[gossip.Gossip] // nil before Use: the manager and the forwarder start earlier, and ask
	nodes atomic.Pointer[nodeList]      // nil: not known yet

	mu    sync.Mutex
	of    *assignment.Assignment        // that gossip was told of last. Most assignments change nothing for it
	keys  map[string][]crypto.PublicKey // by their encoding
	heard map[string]bool               // networks for which Hear has waited, by ID
}

// New returns a Directory that knows no node.
func New(cfg Config) *Directory { return &Directory{cfg: cfg} }

// Use gives the Directory the node's gossip. Only Take, Standing, ManagerAddrs and Liveness work without it.
func (d *Directory) Use(g *gossip.Gossip) { d.g.Store(g) }

// nodeList is who is in the cluster, and as what.
type nodeList struct {
	index uint64
	roles map[string]string
	of    *assignment.Assignment
}

func listOf(a *assignment.Assignment) *nodeList {
	l := &nodeList{index: a.Index, of: a, roles: make(map[string]string, len(a.Nodes))}
	for _, n := range a.Nodes {
		l.roles[n.ID] = n.Role
	}
	return l
}

// Take takes the nodes and their roles from an assignment.
func (d *Directory) Take(a *assignment.Assignment) {
	if l := d.nodes.Load(); l != nil && a.SameNodes(l.of.Plane()) {
		d.nodes.Store(&nodeList{index: a.Index, of: a, roles: l.roles})
	} else {
		d.nodes.Store(listOf(a))
	}
}

// Standing implements peer.Standing: by the assignment, or by this node's own
// copy of the managers' state, whichever is newer.
func (d *Directory) Standing(id string) (role string, index uint64) {
	if l := d.nodes.Load(); l != nil {
		role, index = l.roles[id], l.index
	}
	if mgr := d.cfg.Manager(); mgr != nil {
		if r, i := mgr.Standing(id); i > index {
			return r, i
		}
	}
	return role, index
}
