package checks

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// Subnets checks that no network overlaps the machine's routes. routes may be nil.
func Subnets(routes func() []netip.Prefix) doctor.Check {
	return func(_ context.Context, n *doctor.Node, r *doctor.Report) {
		if a := n.Assignment(); a != nil && routes != nil {
			own := subnetFindings(a.Networks, routes(), nodeAddrs(n.Self, a))
			if others := clusterMisfits(n, own[0].Status == "ok"); own[0].Status == "ok" && len(others) > 0 {
				own = others
			} else {
				own = append(own, others...)
			}
			r.Add("subnets", own...)
		}
	}
}

// clusterMisfits reports the services that don't fit the addresses of the nodes, and with overlaps also such networks.
func clusterMisfits(n *doctor.Node, overlaps bool) (out []doctor.Finding) {
	c := n.Cluster()
	for i := 0; overlaps && i < len(c.Networks); i++ {
		for _, text := range c.Networks[i].GetWarnings() {
			out = append(out, doctor.Warn(text, otherSubnet(c.Networks[i].GetName())))
		}
	}
	for _, s := range c.Services {
		for _, text := range s.GetMisfits() {
			out = append(out, doctor.Warn("service "+s.GetSpec().GetName()+": "+text, ""))
		}
	}
	return out
}

func otherSubnet(network string) string {
	if network == spec.DefaultNetwork { // it can't be removed
		return "put the tasks that need these machines on another network"
	}
	return "create the network again with another --subnet"
}

// subnetFindings reports networks whose subnets overlap routes of the host. nodes are the nodes'
// addresses: the routes to these have to stay.
func subnetFindings(nets []spec.Network, routes []netip.Prefix, nodes []netip.Addr) []doctor.Finding {
	var out []doctor.Finding
	for _, n := range nets {
		if n.OnLAN() {
			continue
		}
		for _, s := range n.Subnets {
			i := slices.IndexFunc(routes, func(r netip.Prefix) bool { return s.Overlaps(r) && slices.ContainsFunc(nodes, r.Contains) })
			if i >= 0 {
				out = append(out, doctor.Warn(fmt.Sprintf("subnet %s of network %s overlaps %s, where the nodes are, so tasks on that network can't reach machines there, and published ports may fail", s, n.Name, routes[i]),
					otherSubnet(n.Name)))
				continue
			}
			if i = slices.IndexFunc(routes, s.Overlaps); i < 0 {
				continue
			}
			out = append(out, doctor.Warn(fmt.Sprintf("subnet %s of network %s overlaps this node's route to %s, so tasks on that network can't reach machines there, and published ports may fail", s, n.Name, routes[i]),
				otherSubnet(n.Name)))
		}
	}
	slices.SortFunc(out, func(a, b doctor.Finding) int { return strings.Compare(a.Message, b.Message) })
	if out == nil {
		out = []doctor.Finding{doctor.OK("no network overlaps this node's routes")}
	}
	return out
}

// nodeAddrs returns the addresses by which the nodes reach each other, sorted. The View's peers aren't
// enough: a new node has none yet, and in a large cluster they are only some of the nodes.
func nodeAddrs(self identity.Identity, a *assignment.Assignment) []netip.Addr {
	out := []netip.Addr{self.Addr, self.DataPathAddr}
	for _, manager := range self.Managers {
		if at, err := netip.ParseAddrPort(manager); err == nil {
			out = append(out, at.Addr())
		}
	}
	if a != nil {
		for i := range a.Nodes {
			out = append(out, a.Nodes[i].Addr, a.Nodes[i].DataPathAddr)
		}
	}
	// A firewall's command takes one IP version, and a node may have joined by a manager's other address.
	out = slices.DeleteFunc(out, func(a netip.Addr) bool { return !a.IsValid() || a.Is4() != self.Addr.Is4() })
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}
