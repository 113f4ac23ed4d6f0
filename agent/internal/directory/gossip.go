package directory

import (
	"crypto"
	"maps"
	"net/netip"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// TellGossip tells gossip which keys to use, who the nodes are, and what they sign with, as the
// managers have it.
func (d *Directory) TellGossip() {
	had := d.g.Load().KeyIDs()
	if err := d.g.Load().SetKeys(d.cfg.Assignment().GossipKeys()); err != nil {
		d.cfg.Log.Error("can't use the gossip keys from the managers", "error", err)
	}
	if !slices.Equal(had, d.g.Load().KeyIDs()) {
		d.cfg.Changed()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.cfg.Assignment()
	if a == nil || len(a.Nodes) == 0 {
		return // after init or join: the first assignment is to come
	}
	was := d.of.Plane()
	d.of = a
	maps.DeleteFunc(d.heard, func(id string, _ bool) bool { return len(a.Hosts[id]) == 0 })
	if a.SameNodes(was) && a.Large == was.Large && maps.EqualFunc(a.Hosts, was.Hosts, slices.Equal) && slices.Equal(a.Everywhere(), was.Everywhere()) {
		return
	}
	partners := a.Partners(d.cfg.Node)
	dir := gossip.Directory{Nodes: make(map[string]gossip.NodeInfo, len(partners)), Scope: scopeOf(a, partners)}
	parsed := d.keys
	d.keys = make(map[string][]crypto.PublicKey, len(partners))
	for _, n := range partners {
		keys := parsed[string(n.PublicKey)]
		if keys == nil {
			if pub, err := peer.ParsePublic(n.PublicKey); err == nil {
				keys = []crypto.PublicKey{pub.Key()}
			} else {
				d.cfg.Log.Warn("invalid public key of a node; ignoring its gossip", "node", n.Name, "error", err)
			}
		}
		d.keys[string(n.PublicKey)] = keys
		dir.Nodes[n.ID] = gossip.NodeInfo{Name: n.Name, Role: n.Role, Number: n.Number, Addr: n.Addr, ControlPort: n.ControlPort, GossipPort: n.GossipPort, Keys: keys}
	}
	d.g.Load().SetDirectory(dir)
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

// Report adds to a report which gossip keys the node has, and which nodes are dead according to gossip.
func (d *Directory) Report(req *shoalv1.ReportRequest) {
	if ids := d.g.Load().KeyIDs(); len(ids) > 0 {
		req.GossipKeyUsed, req.GossipKey = uint64(ids[0]), uint64(slices.Max(ids))
	}
	for _, p := range d.g.Load().Snapshot().Members {
		if p.Liveness == spec.PeerDead {
			req.DeadPeers = append(req.DeadPeers, p.Peer.ID)
		}
	}
}

// Join gives gossip the addresses of the cluster's nodes. It returns the control addresses of the other managers.
func (d *Directory) Join() (managers []string) {
	a := d.cfg.Assignment()
	if a == nil {
		return nil
	}
	var addrs []netip.AddrPort
	for _, n := range a.Nodes {
		if n.ID == d.cfg.Node {
			continue
		}
		if !a.Large {
			addrs = append(addrs, netip.AddrPortFrom(n.Addr, uint16(n.GossipPort)))
		}
		if n.Role == spec.RoleManager {
			managers = append(managers, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String())
		}
	}
	d.g.Load().Join(addrs)
	return managers
}
