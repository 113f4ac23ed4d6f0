// Package trust has the cluster's CA, its join tokens and its keys of gossip.
package trust

import (
	"context"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control/internal/liveness"
	"github.com/shoalnet/shoal/internal/control/internal/nodes"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// Authority lets nodes join, certifies them, and rotates the cluster's root and its keys of gossip.
type Authority struct {
	h       *leader.Host
	self    spec.Node
	nodes   *nodes.Nodes
	monitor *liveness.Monitor

	lapsing sync.Mutex // is held while the lapses are stored

	mu         sync.Mutex
	gossipSeen map[string]gossipSeen // by node: which keys of gossip it has
	shows      map[string]string     // by node: digest of its certificate's root
}

var _ interface {
	leader.Beginner
	leader.Hearer
	leader.Runner
} = (*Authority)(nil)

// New returns the Authority of the manager self.
func New(h *leader.Host, self spec.Node, n *nodes.Nodes, monitor *liveness.Monitor) *Authority {
	return &Authority{h: h, self: self, nodes: n, monitor: monitor}
}

// Begin forgets what the nodes have.
func (s *Authority) Begin(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gossipSeen, s.shows = map[string]gossipSeen{}, map[string]string{}
}

// Hear notes a node's root and its keys of gossip.
func (s *Authority) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shows[n.ID] = r.GetCertificateRoot()
	s.gossipSeen[n.ID] = gossipSeen{newest: r.GetGossipKey(), used: r.GetGossipKeyUsed()}
}

// Lead takes the steps of both rotations, and notes the certificates that expire.
func (s *Authority) Lead(ctx context.Context) {
	leader.Parts{leader.Loop(s.keepRoots), leader.Loop(s.keepGossipKeys), leader.Loop(s.keepLapses)}.Lead(ctx)
}
