package lan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Reads are the parts of a View that Desired is made of.
const Reads = spec.ChangedSelf | spec.ChangedPeers | spec.ChangedNetworks | spec.ChangedSandboxes

// Place names a device.
type Place struct {
	Netns string // empty: the host's
	Dev   string
}

// Port is a task's interface on a LAN.
type Port struct {
	Place
	Task, TaskName string
	Network        spec.Network
	Addrs          []netip.Addr
	MAC            string // with macvlan
	Metric         int    // of its routes
	Owned          bool   // the task owns its namespace, so nothing there is repaired
}

// Want is what a View asks of a node.
type Want struct {
	Node, Instance string
	Complete       bool
	Ports          []Port
	// Alive counts the living nodes. One that returns may have had a task with an address that is here now.
	Alive int
}

// Desired returns what a View asks of this node.
func Desired(v *spec.View) Want {
	w := Want{Node: v.Self, Instance: v.Instance, Complete: v.Complete}
	for i := range v.Sandboxes {
		b := &v.Sandboxes[i]
		for k, a := range b.Attachments {
			at := slices.IndexFunc(v.LANs, func(n spec.Network) bool { return n.ID == a.Network })
			if at < 0 || len(a.Addrs) == 0 {
				continue
			}
			number, numbered := spec.IfaceNumber(a.Iface)
			if !numbered {
				number = spec.MaxIface + 1 + k
			}
			w.Ports = append(w.Ports, Port{
				Place: Place{b.Netns, a.Iface}, Task: b.Task, TaskName: b.Name, Network: v.LANs[at], Addrs: a.Addrs,
				MAC: cmp.Or(a.MAC, spec.EndpointMAC(a.Addrs[0])), Metric: number, Owned: b.Owns(),
			})
		}
	}
	for i := 0; len(w.Ports) > 0 && i < len(v.Peers); i++ {
		if v.Peers[i].Liveness == spec.PeerAlive {
			w.Alive++
		}
	}
	return w
}
