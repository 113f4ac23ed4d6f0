package lan

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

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
	MAC            string            // with macvlan
	Metric         int               // of its routes
	Owned          bool              // the task owns its namespace, so nothing there is repaired
	Groups         bool              // another of the task's networks has routes for multicast, so this one needs them too
	Sysctls        map[string]string // those of Settings that the task sets itself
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
				Groups: hasMulticast(v, b), Sysctls: chosenSysctls(b.Sysctls, a.Iface),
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

func hasMulticast(v *spec.View, b *spec.Sandbox) bool {
	return slices.ContainsFunc(b.Attachments, func(a spec.Attachment) bool {
		n, ok := v.Network(a.Network)
		return ok && n.MulticastRate() > 0
	})
}

// chosenSysctls returns the values that a task's sysctls have for a device, or for all devices.
func chosenSysctls(all map[string]string, dev string) map[string]string {
	if len(all) == 0 {
		return nil
	}
	out := map[string]string{}
	for _, setting := range Settings {
		family, name, _ := strings.Cut(setting, "/")
		for _, conf := range []string{"default", "all", dev} {
			if value := strings.TrimSpace(all["net."+family+".conf."+conf+"."+name]); value != "" && family == "ipv6" {
				out[setting] = value // Shoal sets none of IPv4 in a task
			}
		}
	}
	return out
}
