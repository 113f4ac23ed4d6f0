package onnode

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// entryFindings reports why new nodes and users don't reach this node at the address that it announces.
func (n *Node) entryFindings() []doctor.Finding {
	r, _, _ := n.state()
	id, self := n.cfg.Self.Get(), n.Describe()
	if self == nil || len(self.Endpoints) == 0 {
		return nil
	}
	if was := id.Outer.Advertised; id.Outer.Forwarded && len(r.CalledAt) > 0 && !slices.Contains(r.CalledAt, was) &&
		spec.PublicAddr(was) && was.Is4() == r.CalledAt[0].Is4() {
		return []doctor.Finding{doctor.Warn(
			fmt.Sprintf("other nodes reach this one at %s, but it advertises %s, which tokens and invitations name", r.CalledAt[0], was),
			fmt.Sprintf("if its public address has changed, restart the agent with --advertise-addr %s", r.CalledAt[0]))}
	}
	if r.Entry != mesh.Shut {
		return nil
	}
	text := fmt.Sprintf("this node can't be a relay, because only answers reach it at %s", self.Endpoints[0])
	open := fmt.Sprintf("open %[1]d/udp and %[1]d/tcp in its firewall and in that of its hoster", id.ControlPort)
	if others := n.roster().relays(id.NodeID, enoughRelays); len(others) == enoughRelays && !id.Outer.Forwarded {
		return []doctor.Finding{doctor.OK(text + "; to make it one, " + open)}
	}
	return []doctor.Finding{doctor.Warn(text, open)}
}

// enoughRelays is how many relays a cluster needs to outlive one.
const enoughRelays = 2

// isolationFindings reports whether tasks reach the programs of other hosts, although nobody has chosen that.
func isolationFindings(node *doctor.Node) []doctor.Finding {
	a := node.Assignment()
	if !a.Known() || len(a.Nodes) < 2 {
		return nil
	}
	var old []string
	for i := range a.Nodes {
		if a.Nodes[i].Level < spec.LevelIsolation {
			old = append(old, a.Nodes[i].Name)
		}
	}
	const reach = " reach all programs of this host through the mesh, also behind its firewall or NAT"
	switch chosen := node.Self.Cluster.MeshIsolation; {
	case chosen == "" && a.Level >= spec.LevelIsolation:
		return []doctor.Finding{doctor.Warn("the tasks of all nodes"+reach,
			"stop that with 'shoal cluster update --mesh-isolation', or keep it with 'shoal cluster update --mesh-isolation=false'")}
	case chosen == spec.IsolationOn && len(old) > 0:
		return []doctor.Finding{doctor.Warn("the tasks of "+spec.Few(old)+reach, "upgrade Shoal on "+spec.Few(old))}
	}
	return nil
}
