package directory

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// ManagerAddrs returns the control addresses of managers, most likely to live first.
func (d *Directory) ManagerAddrs() []string {
	var out []string
	add := func(a string) {
		if !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	if d.cfg.MovedManagers != nil {
		out = d.cfg.MovedManagers()
	}
	a := d.cfg.Assignment()
	if g := d.g.Load(); g != nil {
		for _, p := range g.Snapshot().Members {
			if p.Role == spec.RoleManager && p.Liveness == spec.PeerAlive && p.Peer.ID != d.cfg.Node {
				add(netip.AddrPortFrom(p.Addr, uint16(p.ControlPort)).String())
			}
		}
	}
	if a != nil {
		for i := range a.Nodes {
			if n := &a.Nodes[i]; n.Role == spec.RoleManager && n.ID != d.cfg.Node {
				add(netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String())
			}
		}
	}
	for _, addr := range d.cfg.SavedManagers() {
		add(addr)
	}
	return out
}

// ControlAddr finds where a node listens, by gossip or the last assignment.
func (d *Directory) ControlAddr(id string) (string, error) {
	for _, p := range d.g.Load().Snapshot().Members {
		if p.Peer.ID == id {
			// Only gossip may be blocked, if the machine answers and the managers hear the agent.
			if p.Liveness == spec.PeerDead && (!p.Away || !d.ready(id)) {
				return "", fmt.Errorf("node %s is down", p.Name)
			}
			return netip.AddrPortFrom(p.Addr, uint16(p.ControlPort)).String(), nil
		}
	}
	a := d.cfg.Assignment()
	if a != nil {
		for _, n := range a.Nodes {
			// A manager of a large cluster has no gossip of most nodes, but their status.
			if n.ID == id && n.Status == spec.NodeDown && a.Large && d.cfg.Manager() != nil {
				return "", fmt.Errorf("node %s is down", n.Name)
			}
			if n.ID == id {
				return net.JoinHostPort(n.Addr.String(), strconv.Itoa(n.ControlPort)), nil
			}
		}
	}
	return "", fmt.Errorf("this node doesn't know node %s", id)
}

// ready reports whether the managers have last called a node ready.
func (d *Directory) ready(id string) bool {
	a := d.cfg.Assignment()
	if a == nil {
		return false
	}
	n := a.Node(id)
	return n != nil && n.Status == spec.NodeReady
}

// Liveness returns this node's opinion of the others, for the manager on it.
func (d *Directory) Liveness() map[string]spec.Liveness {
	out := map[string]spec.Liveness{}
	g := d.g.Load()
	if g == nil {
		return out
	}
	for _, p := range g.Snapshot().Members {
		out[p.Peer.ID] = p.Liveness
	}
	return out
}

// NameAt returns the name of the node with a control address, or "".
func (d *Directory) NameAt(addr string) string {
	a := d.cfg.Assignment()
	for i := 0; a != nil && i < len(a.Nodes); i++ {
		if n := &a.Nodes[i]; netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String() == addr {
			return n.Name
		}
	}
	return ""
}
