package multicast

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// Member is a task that has joined a group, and what becomes of a packet for it.
type Member struct {
	Task    string // ID
	Node    spec.Peer
	Refused bool // by the rules of services
}

// EndGroup is the end of a traced packet that is copied to members. Each step of the answer has a member's ID in At,
// and the fate of its copy in Kind.
const EndGroup = "group"

// Fates of a member's copy.
const (
	Delivered   = "delivered"
	Refused     = "refused"
	Unreachable = "unreachable" // VXLAN doesn't reach the member's node
)

// Fate returns what becomes of the member's copy.
func (m Member) Fate() string {
	switch {
	case m.Refused:
		return Refused
	case m.Node.Dark:
		return Unreachable
	}
	return Delivered
}

// IsGroup reports whether an address is a multicast group, or a broadcast address of a network with some subnets.
func IsGroup(a netip.Addr, subnets []netip.Prefix) bool {
	return a.IsMulticast() || a == Broadcast || a.Is4() && slices.ContainsFunc(subnets, func(p netip.Prefix) bool {
		return p.Contains(a) && a == ipam.Last(p)
	})
}

// NetworkFor returns the network with multicast on which a task of this node sends to a group, unless its program
// selects an interface. It returns false if the address is no group, or there is no such network.
func NetworkFor(v *spec.View, task string, to netip.Addr) (spec.Network, bool) {
	if i := slices.IndexFunc(v.Sandboxes, func(b spec.Sandbox) bool { return b.Task == task }); i >= 0 {
		for _, a := range v.Sandboxes[i].Attachments {
			n, _ := v.Network(a.Network)
			if n.MulticastRate() > 0 && IsGroup(to, n.Subnets) &&
				slices.ContainsFunc(a.Addrs, func(own netip.Addr) bool { return own.Is4() == to.Is4() }) {
				return n, true
			}
		}
	}
	return spec.Network{}, false
}

// Members returns the tasks other than the sender that receive at an address of a network. The sender is a task of
// this node. port is that of a UDP datagram, and 0 for other protocols.
func Members(v *spec.View, n spec.Network, sender string, to netip.Addr, port uint16) (out []Member) {
	endpoints, rules := endpointsOn(v, n.ID), rulesOn(v, n)
	from := slices.IndexFunc(endpoints, func(e *spec.Endpoint) bool { return e.Task == sender })
	if from < 0 {
		return nil
	}
	for _, e := range endpoints {
		if e.Task != sender && slices.Contains(groupsOf(n, e), to) {
			node, _ := v.Peer(e.Node)
			out = append(out, Member{e.Task, node, !rules.between(endpoints[from].Service, e.Service).has(port)})
		}
	}
	return out
}
