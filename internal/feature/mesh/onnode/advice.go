package onnode

import (
	"fmt"
	"net/netip"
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
	if at := movedTo(id.Outer.Advertised, r.Status); id.Outer.Forwarded && at.IsValid() {
		return []doctor.Finding{doctor.Warn(
			fmt.Sprintf("this node's public address has changed from %s to %s; it announces the new one, but forgets it at a reboot", id.Outer.Advertised, at),
			fmt.Sprintf("restart the agent with --advertise-addr %s", at))}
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

// movedTo returns the address of a NAT at which strangers reach this node, if nobody reaches it at the advertised one.
// Otherwise it returns the zero Addr.
func movedTo(advertised netip.Addr, s mesh.Status) netip.Addr {
	if !spec.PublicAddr(advertised) || s.OpenAt == advertised || s.OpenAt.Is4() != advertised.Is4() || slices.Contains(s.CalledAt, advertised) {
		return netip.Addr{}
	}
	return s.OpenAt
}

// diversionFindings names the routes that keep this node from the other nodes on its LAN.
func diversionFindings(all []mesh.Diversion) (out []doctor.Finding) {
	for _, d := range all {
		ip, route := "ip", d.Route+" dev "+d.Device
		if d.Subnet.Addr().Is6() {
			ip = "ip -6"
		}
		hint := fmt.Sprintf("remove it with '%s route del %s', and from the configuration that adds it", ip, route)
		if d.Rule > 0 {
			route += fmt.Sprint(" table ", d.Table)
			hint = fmt.Sprintf("let the LAN come first with '%s rule add pref %d to %s lookup main', and run that whenever the VPN starts",
				ip, d.Rule-1, d.Subnet)
		}
		out = append(out, doctor.Warn(
			fmt.Sprintf("the route %q takes the packets for this node's own LAN %s, so it doesn't reach the nodes there directly", route, d.Subnet), hint))
	}
	return out
}

// enoughRelays is how many relays a cluster needs to outlive one.
const enoughRelays = 2
