package state

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// lans has the rules for the networks of macvlan and ipvlan.
type lans struct {
	networks map[string]*network
	names    map[string]string // of networks
	nodes    map[string]*node
	services map[string]*service
	env      lanEnv
	around   *surroundings
}

// lanEnv is what lans needs of the rest of the state.
type lanEnv interface {
	Index() uint64
	Cluster() (Cluster, bool)
	node(ref string) (*node, error)
	network(ref string) (*network, error)
	checkNetworkOf(n spec.Network, engine string) error
	addNetwork(*network)
	markNetwork(*network)
	replanAll()
	touchTask(*task)
	release(network string, addrs []netip.Addr, holder string)
	event(kind, action, id, name string, attrs ...string)
}

// lansAmong returns those of some networks that are on the LAN.
func lansAmong(networks map[string]*network, as []spec.NetworkAttachment) (out []*network) {
	for _, a := range as {
		if w := networks[a.Network]; w != nil && w.OnLAN() {
			out = append(out, w)
		}
	}
	return out
}

// checkNew checks a new network by the rules of a feature level.
func (l lans) checkNew(n spec.Network, c *CreateNetwork, rules int) error {
	cluster, _ := l.env.Cluster()
	_, given, _ := spec.ParseEncrypted(n.Options)
	switch {
	case len(n.Subnets) == 0:
		return fmt.Errorf("driver %s needs the subnet of the LAN: give --subnet, and --ip-range for the tasks' part of it", n.Driver)
	case c.IPv6 && !n.Has6() && !n.SLAAC():
		return errors.New("IPv6 needs the LAN's prefix or its router: give a further --subnet, or --opt " + spec.OptSLAAC)
	case cluster.Encrypt && !given && rules < levels.V1_2:
		return fmt.Errorf("this cluster encrypts all networks, and packets on the LAN can't be: confirm that with --opt %s=false",
			spec.OptEncrypted)
	}
	return spec.ValidateLANOptions(n.Driver, n.Options)
}

// blocks returns what a subnet of a new network must stay clear of. Nodes and their routes are on the LAN, too.
func (l lans) blocks() []ipam.Block {
	out := []ipam.Block{{Prefix: linkLocal, Reason: ipam.ByReserved, Holder: "link-local addresses"}}
	for _, id := range slices.Sorted(maps.Keys(l.networks)) {
		if w := l.networks[id]; !w.OnLAN() {
			for _, sub := range w.Subnets {
				out = append(out, ipam.Block{Prefix: sub, Reason: ipam.ByNetwork, Holder: w.Name})
			}
		}
	}
	return out
}

// checkShared lets several networks be on one LAN, if they give out different addresses.
func (l lans) checkShared(n spec.Network) error {
	for _, id := range slices.Sorted(maps.Keys(l.networks)) {
		if w := l.networks[id]; w.OnLAN() && w.ID != n.ID {
			for _, r := range givenOut(n) {
				if slices.ContainsFunc(givenOut(w.Network), r.Overlaps) {
					return fmt.Errorf("network %s also gives out addresses of %s: give each network an --ip-range of its own", w.Name, r)
				}
			}
		}
	}
	return nil
}

// givenOut returns the ranges from which a network chooses addresses.
func givenOut(n spec.Network) []netip.Prefix {
	out := slices.Clone(n.IPRanges)
	for _, sub := range n.Subnets {
		if !slices.ContainsFunc(n.IPRanges, sub.Overlaps) {
			out = append(out, sub)
		}
	}
	return out
}

// checkService refuses the settings that would have no effect on a LAN.
func (l lans) checkService(sp spec.ServiceSpec) error {
	on := lansAmong(l.networks, sp.Networks)
	for _, w := range on {
		var why string
		switch i := slices.IndexFunc(sp.Networks, func(a spec.NetworkAttachment) bool { return a.Network == w.ID }); {
		case sp.Attaches():
			why = "containers of other programs can't be attached to it: use an overlay network"
		case len(sp.Networks[i].Addrs) > 0:
			why = "it has no virtual IPs: choose the replica's address with --ip"
		case sp.Networks[i].MAC != "" && w.Driver == spec.DriverIPVLAN:
			why = "with ipvlan the replica has its node's MAC address: leave out --mac-address, or use the driver macvlan"
		case l.hasMAC(sp.Networks[i].MAC, sp.Name) != "":
			why = "the replica can't have the MAC address of service " + l.hasMAC(sp.Networks[i].MAC, sp.Name) + ": choose another"
		case len(sp.AllowFrom)+len(sp.AllowTo) > 0:
			why = "no rules apply there: leave out --allow-from and --allow-to, or that network"
		case sp.Egress != "" && !w.Internal:
			why = "outgoing connections have the replicas' own addresses: leave out --egress, or that network"
		case len(on) == len(sp.Networks) && !sp.Balance.IsZero():
			why = "it has no virtual IP to balance: leave out the settings of the load balancer, or add an overlay network"
		default:
			continue
		}
		return failf(ErrInvalid, "service %s: network %s is on the LAN, so %s", sp.Name, w.Name, why)
	}
	return nil
}

// hasMAC returns the name of another service that has chosen a MAC address on a LAN, or "".
func (l lans) hasMAC(mac, but string) (name string) {
	if mac == "" {
		return ""
	}
	for _, v := range l.services {
		if !v.removed && v.Spec.Name != but && slices.ContainsFunc(v.Spec.Networks, func(a spec.NetworkAttachment) bool {
			return a.MAC == mac && l.networks[a.Network].OnLAN()
		}) {
			name = max(name, v.Spec.Name)
		}
	}
	return name
}

// askRouter gives a new network the option for IPv6 from the LAN's router, if it wants IPv6 and has no prefix. It refuses
// the option below its level.
func askRouter(n *spec.Network, ipv6 bool, rules int) error {
	_, given := n.Options[spec.OptSLAAC]
	for _, c := range n.Configs {
		given = given || c.Options[spec.OptSLAAC] != ""
	}
	lacksSubnet6 := ipv6 && n.OnLAN() && !n.Has6()
	undecided := !given && n.ConfigFrom == ""
	switch {
	case rules < levels.V1_0 && given:
		return failf(ErrLevel, "network %s: option %s needs all managers at feature level %d", n.Name, spec.OptSLAAC, levels.V1_0)
	case rules >= levels.V1_0 && lacksSubnet6 && undecided:
		with := map[string]string{spec.OptSLAAC: "true"}
		maps.Copy(with, n.Options)
		n.Options = with
	}
	return nil
}

// checkGatewayLevel refuses a gateway outside its subnet below the level that allows it.
func checkGatewayLevel(n spec.Network, rules int) error {
	if rules < levels.V1_1 && len(n.FarGateways()) > 0 {
		return failf(ErrLevel, "network %s: a gateway outside its subnet needs all managers at feature level %d", n.Name, levels.V1_1)
	}
	return nil
}

// checkTask refuses a single task on a node that can't put it on its LANs.
func (l lans) checkTask(name string, n *node, owner spec.Owner, nets []spec.NetworkAttachment) error {
	for _, a := range nets {
		w := l.networks[a.Network]
		if !w.OnLAN() {
			continue
		}
		_, has := w.Parent(n.ID, n.devices)
		switch {
		case owner.Foreign():
			return failf(ErrInvalid, "task %s: a container of another program can't be attached to network %s: "+
				"use that program's own driver %s", name, w.Name, w.Driver)
		case a.MAC != "" && w.Driver == spec.DriverIPVLAN:
			return failf(ErrInvalid, "task %s: on network %s all tasks have their node's MAC address: omit it, or use the driver %s",
				name, w.Name, spec.DriverMacvlan)
		case n.Level < w.LANLevel():
			return failf(ErrLevel, "task %s: network %s needs feature level %d on node %s: upgrade Shoal there",
				name, w.Name, w.LANLevel(), n.Name)
		case !has && (n.devices != nil || w.ParentNames(n.ID) == nil): // a node that is just joining has reported none
			return failf(ErrInvalid, "task %s: node %s lacks %s, which network %s needs: add that, or use another node",
				name, n.Name, w.ParentText(n.ID), w.Name)
		}
	}
	return nil
}

// rules returns what a node needs for tasks on some networks.
func (l lans) rules(nets []spec.NetworkAttachment) (out []rule) {
	for _, w := range lansAmong(l.networks, nets) {
		r := rule{
			name: fmt.Sprintf("%s for network %s", w.ParentText(""), w.Name), mend: "add that on a node", lapses: true,
			fits: func(n spec.Node) bool {
				_, ok := w.Parent(n.ID, l.nodes[n.ID].devices)
				return ok
			},
		}
		// While the whole LAN is down, the tasks stay where they are.
		for _, n := range l.nodes {
			if assignable(n) && r.fits(n.Node) {
				r.lapses = false
				break
			}
		}
		out = append(out, r)
	}
	return out
}
