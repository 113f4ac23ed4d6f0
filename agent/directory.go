package agent

import (
	"context"
	"crypto"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/spec"
)

// directory remembers what gossip was told of the nodes. Most assignments change none of it.
type directory struct {
	mu    sync.Mutex
	of    *assignment.Assignment
	keys  map[string][]crypto.PublicKey // by their encoding
	heard map[string]bool               // networks for which hear has waited, by ID
}

// trustGossip tells gossip which keys to use, who the nodes are, and what they sign with, as the
// managers have it.
func (m *member) trustGossip() {
	had := m.g.KeyIDs()
	if err := m.g.SetKeys(m.assignment().GossipKeys()); err != nil {
		m.log.Error("can't use the gossip keys from the managers", "error", err)
	}
	if !slices.Equal(had, m.g.KeyIDs()) {
		m.reports.Wake()
	}
	c := &m.directory
	c.mu.Lock()
	defer c.mu.Unlock()
	a := m.assignment()
	if a == nil || len(a.Nodes) == 0 {
		return // after init or join: the first assignment is to come
	}
	was := c.of.Plane()
	c.of = a
	maps.DeleteFunc(c.heard, func(id string, _ bool) bool { return len(a.Hosts[id]) == 0 })
	if a.SameNodes(was) && a.Large == was.Large && maps.EqualFunc(a.Hosts, was.Hosts, slices.Equal) && slices.Equal(a.Everywhere(), was.Everywhere()) {
		return
	}
	partners := a.Partners(m.ident.NodeID)
	d := gossip.Directory{Nodes: make(map[string]gossip.NodeInfo, len(partners)), Scope: scopeOf(a, partners)}
	parsed := c.keys
	c.keys = make(map[string][]crypto.PublicKey, len(partners))
	for _, n := range partners {
		keys := parsed[string(n.PublicKey)]
		if keys == nil {
			if pub, err := peer.ParsePublic(n.PublicKey); err == nil {
				keys = []crypto.PublicKey{pub.Key()}
			} else {
				m.log.Warn("invalid public key of a node; ignoring its gossip", "node", n.Name, "error", err)
			}
		}
		c.keys[string(n.PublicKey)] = keys
		d.Nodes[n.ID] = gossip.NodeInfo{Name: n.Name, Role: n.Role, Number: n.Number, Addr: n.Addr, ControlPort: n.ControlPort, GossipPort: n.GossipPort, Keys: keys}
	}
	m.g.SetDirectory(d)
}

// scopeOf returns the Scope of a node in a large cluster, and nil in any other.
func scopeOf(a *assignment.Assignment, partners []*spec.Node) *gossip.Scope {
	if !a.Large {
		return nil
	}
	s := &gossip.Scope{Down: map[string]bool{}}
	everywhere := a.Everywhere()
	for id, hosts := range a.Hosts {
		s.Networks = append(s.Networks, gossip.Network{ID: id, Hosts: hosts, Everywhere: slices.Contains(everywhere, id)})
	}
	for _, n := range partners {
		if n.Status == spec.NodeDown {
			s.Down[n.ID] = true
		}
	}
	return s
}

// hearWait bounds hear. It is longer than a partner takes to be found dead.
const hearWait = 5 * time.Second

// hear waits until the View has the endpoints of networks that are new on this node. In a large
// cluster other nodes send them only now, and a task that started sooner would miss live services.
func (m *member) hear(ctx context.Context, networks []string) {
	if !m.assignment().IsLarge() {
		return
	}
	m.trustGossip() // assign may not have come so far
	c := &m.directory
	c.mu.Lock()
	networks = slices.DeleteFunc(networks, func(id string) bool { return c.heard[id] })
	c.mu.Unlock()
	if len(networks) == 0 {
		return
	}
	wait, cancel := context.WithTimeout(ctx, hearWait)
	defer cancel()
	missing := m.g.Heard(wait, networks)
	err := m.data.Applied(wait)
	for pause := time.Millisecond; err == nil && m.claims.Withheld(networks) && sleep.For(wait, pause); {
		pause = min(2*pause, 100*time.Millisecond)
	}
	m.data.Wake() // a verdict may have come just now
	if ctx.Err() != nil {
		return
	}
	if len(missing) > 0 {
		m.log.Warn("using a network before all of its nodes have sent their endpoints", "missing", spec.Few(missing))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.heard == nil {
		c.heard = map[string]bool{}
	}
	for _, id := range networks {
		c.heard[id] = true
	}
}

// networksOf returns the IDs of a task's networks, never nil.
func networksOf(t spec.Task) []string {
	out := make([]string, 0, len(t.Attachments))
	for _, a := range t.Attachments {
		out = append(out, a.Network)
	}
	return out
}

// Heard tells how much a node has heard of its cluster.
type Heard struct {
	Assignment uint64 // Raft index of the newest
	Endpoints  uint64 // gossip messages that brought news of other nodes' endpoints
}

// Heard returns the zero Heard while the node is in no cluster.
func (a *Agent) Heard() (h Heard) {
	m := a.current()
	if m == nil {
		return h
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.assigned != nil && m.g != nil {
		h = Heard{m.assigned.Index, m.g.Stats().Deltas}
	}
	return h
}

// controlAddr finds where a node listens, by gossip or the last assignment.
func (m *member) controlAddr(id string) (string, error) {
	for _, p := range m.g.Snapshot().Members {
		if p.Peer.ID == id {
			if p.Liveness == spec.PeerDead {
				return "", fmt.Errorf("node %s is down", p.Name)
			}
			return netip.AddrPortFrom(p.Addr, uint16(p.ControlPort)).String(), nil
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.assigned != nil {
		for _, n := range m.assigned.Nodes {
			// A manager of a large cluster has no gossip of most nodes, but their status.
			if n.ID == id && n.Status == spec.NodeDown && m.assigned.Large && m.manager.Current() != nil {
				return "", fmt.Errorf("node %s is down", n.Name)
			}
			if n.ID == id {
				return net.JoinHostPort(n.Addr.String(), strconv.Itoa(n.ControlPort)), nil
			}
		}
	}
	return "", fmt.Errorf("this node doesn't know node %s", id)
}

// reportGossip adds to a report which gossip keys the node has, and which nodes are dead according to gossip.
func (m *member) reportGossip(req *shoalv1.ReportRequest) {
	if ids := m.g.KeyIDs(); len(ids) > 0 {
		req.GossipKeyUsed, req.GossipKey = uint64(ids[0]), uint64(slices.Max(ids))
	}
	for _, p := range m.g.Snapshot().Members {
		if p.Liveness == spec.PeerDead {
			req.DeadPeers = append(req.DeadPeers, p.Peer.ID)
		}
	}
}
