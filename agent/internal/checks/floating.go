package checks

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// FloatingTraffic checks that services can use the floating addresses that they name: for their ports, and for the
// outgoing connections of their tasks on this node.
func FloatingTraffic(_ context.Context, n *doctor.Node, r *doctor.Report) {
	v := n.View()
	if v == nil {
		return
	}
	for _, s := range v.AllServices().With(spec.Exposed) {
		network, ok := v.Network(s.Ingress)
		if !ok {
			continue
		}
		for _, name := range s.Spec.AddressNames() {
			address, ok := v.AddressNamed(name)
			if ok && !network.Has6() && !slices.ContainsFunc(address.Addrs, netip.Addr.Is4) {
				r.Add("floating", doctor.Error(
					fmt.Sprintf("service %s can't use the address %s: that is IPv6 only, and network %s has no IPv6 subnet",
						s.Spec.Name, name, network.Name),
					"put the service on a network that has one, like 'shoal net create --subnet fd00:1::/64 NAME'"))
			}
		}
		if s.Spec.Egress == "" || !slices.ContainsFunc(v.Sandboxes, func(b spec.Sandbox) bool { return b.Service == s.ID }) {
			continue
		}
		if why, hint := egressFault(v, s.Spec.Egress, network); why != "" {
			r.Add("egress", doctor.Error(
				fmt.Sprintf("tasks of service %s on this node can't connect to the outside: %s", s.Spec.Name, why), hint))
		}
	}
}

// egressFault says why a network's tasks on this node can't leave by the holder of an address; "": they can.
func egressFault(v *spec.View, name string, network spec.Network) (why, hint string) {
	address, _ := v.AddressNamed(name)
	holder, ok := v.Peer(v.Holders[address.ID])
	move := "move the address with " + advice.MoveAddress.For(name) + ", or give it a constraint"
	switch {
	case !ok || !holder.Routed():
		return "no node holds the address " + name, "'shoal address inspect " + name + "' says why"
	case holder.ID == v.Self:
	case network.Driver == spec.DriverBridge:
		return fmt.Sprintf("%s holds the address %s, and the bridge network %s is only here", holder.Name, name, network.Name), move
	case network.Encrypted && !v.Encrypts(holder):
		return fmt.Sprintf("%s holds the address %s, and lacks WireGuard for network %s", holder.Name, name, network.Name), move
	case holder.Dark:
		return fmt.Sprintf("%s holds the address %s, and is unreachable over VXLAN", holder.Name, name), move
	}
	return "", ""
}
