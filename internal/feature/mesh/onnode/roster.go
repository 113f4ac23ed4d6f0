package onnode

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/spec"
)

const (
	savedRelays = 8
	// guessedRelays is how many relays are tried at an address where a manager has answered.
	guessedRelays = 3
)

// roster is a list of the cluster's nodes.
type roster struct {
	Index uint64      `json:"index"` // of Raft
	Nodes []spec.Node `json:"nodes"`
	// found is where the list came from. A relay has that address, even if it doesn't know.
	found netip.AddrPort
}

// roster returns the newest list.
func (n *Node) roster() roster {
	a := n.cfg.Assignment()
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.Known() && a.Index >= n.learned.Index {
		n.learned.Nodes = nil
		return roster{a.Index, a.Nodes, n.learned.found}
	}
	return n.learned
}

func (n *Node) learn(r roster) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.learned.found, n.stale = r.found, true; len(r.Nodes) > 0 && r.Index >= n.learned.Index {
		n.learned = r
	}
	wake.Up(n.wake)
}

// MovedManagers returns the control addresses of the managers, while a search has found a newer list than the assignment's.
func (n *Node) MovedManagers() (out []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.learned.Nodes {
		if x := &n.learned.Nodes[i]; x.Role == spec.RoleManager && x.ID != n.cfg.Self.Get().NodeID {
			out = append(out, netip.AddrPortFrom(x.Addr, uint16(x.ControlPort)).String())
		}
	}
	return out
}

func (r roster) meshNodes() (out []mesh.Node) {
	guesses := guessedRelays
	if !r.found.IsValid() || slices.ContainsFunc(r.Nodes, func(x spec.Node) bool {
		return x.Mesh != nil && slices.Contains(x.Mesh.Endpoints, r.found)
	}) {
		guesses = 0
	}
	for i := range r.Nodes {
		x := &r.Nodes[i]
		if x.Mesh == nil || x.Mesh.Validate() != nil {
			continue
		}
		node := mesh.Node{Number: x.Number, Key: mesh.Key(x.Mesh.Key), Endpoints: x.Mesh.Endpoints, Relay: x.Mesh.Relay}
		if node.Relay && guesses > 0 {
			node.Endpoints, guesses = append([]netip.AddrPort{r.found}, node.Endpoints...), guesses-1
		}
		for _, a := range []netip.Addr{x.Addr, x.DataPathAddr} {
			if a.Is4() && !spec.InMesh(a) && !behindNAT(x) {
				node.Former = append(node.Former, a)
			}
		}
		out = append(out, node)
	}
	return out
}

// behindNAT reports whether a node outside of the mesh advertises an address that isn't its own.
func behindNAT(n *spec.Node) bool { return n.ListenAddr.IsValid() }

// relays returns the first addresses of the first other relays.
func (r roster) relays(self string, most int) (out []netip.AddrPort) {
	for i := range r.Nodes {
		if x := &r.Nodes[i]; x.ID != self && x.Mesh != nil && x.Mesh.Relay && len(x.Mesh.Endpoints) > 0 && len(out) < most {
			out = append(out, x.Mesh.Endpoints[0])
		}
	}
	return out
}
