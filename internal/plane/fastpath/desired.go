// Package fastpath has packets of established connections pass a network's
// namespace without its rules, routing and connection tracking.
//
// The kernel's connection tracking remains the table of connections: a program on each
// device of the namespace looks a packet's connection up, translates addresses as nftables would,
// and hands the packet to the device that the routes name. So this plane keeps no routes or backends.
// What the rules haven't let through in both directions takes the long way, as does each packet
// that begins a connection.
//
// With the host bypass, programs also do the VXLAN device's work, so that TCP between nodes passes
// by the host's IP stack. In WireGuard, they fold TCP instead: it then needs no VXLAN headers.
//
// The plane only installs these programs. A second plane, [Sockets], has virtual IPs balanced when
// a task connects, so that its packets need no translation. Without them everything works the same,
// and slower.
package fastpath

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// State is which networks of a node have the fast path: wanted ([Desired]) or observed
// ([Dataplane.Observe]).
type State struct {
	Networks []Network // by Netns
	// Underlay is where this node receives VXLAN, if a network may use the host bypass.
	Underlay netip.AddrPort
	// NoOffload (wanted only) is that of spec.Underlay. The host bypass leaves checksums to the card, so it can't send then.
	NoOffload bool
	// Instance (wanted only) is that of the View. It marks the node's WireGuard devices.
	Instance string
	// FoldPort (wanted only) is the port of VXLAN, if a network has Fold.
	FoldPort uint16
	// Fault (observed only) says what is wrong with the programs on Underlay's device, or on WireGuard's.
	Fault string
}

// Network is one network's namespace on this node.
type Network struct {
	Netns, Name string
	// Fast: each device between tasks and other nodes has the program.
	Fast bool
	// Bypass (wanted only): the network may use the host bypass, if the node has it.
	Bypass bool
	// Plain (wanted only): its TCP may leave the tunnel, if its namespace has the device for that.
	Plain bool
	// Fold (wanted only): it sends by WireGuard, and its TCP may do without VXLAN there.
	Fold bool
	// Policed (wanted only): it has rules of services. See [RuleFollower].
	Policed bool
	// Sockets (wanted only): its tasks may have connections that were balanced in their sockets. They need Fast.
	Sockets bool

	// Absent (observed only): the namespace or its VXLAN device doesn't exist yet.
	Absent bool
	// Fault (observed only) says how the namespace differs from one with, or without, the
	// program on all devices.
	Fault string
}

// Desired returns what a View asks of this node's kernel.
func Desired(v *spec.View) State {
	s := State{NoOffload: v.Underlay.NoOffload, Instance: v.Instance}
	for _, n := range v.Networks {
		w := Network{Netns: spec.OverlayNetns(v.Instance, n), Name: n.Name, Fast: Eligible(n), Policed: v.Policed(n.ID), Sockets: maySocket(n)}
		w.Fold = w.Fast && v.InWireGuard(n)
		if w.Fold {
			s.FoldPort = uint16(v.Underlay.VXLANPort)
		}
		w.Plain = MayLeaveTunnel(n) && !w.Fold
		w.Bypass = w.Plain && !n.Internal && v.Underlay.Addr.Is4() // it needs the egress link
		if w.Bypass {
			s.Underlay = netip.AddrPortFrom(v.Underlay.Addr, uint16(v.Underlay.VXLANPort))
		}
		s.Networks = append(s.Networks, w)
	}
	slices.SortFunc(s.Networks, func(a, b Network) int { return strings.Compare(a.Netns, b.Netns) })
	return s
}

// Eligible reports whether established connections of a network may pass by its rules. That
// needs rules which judge connections by their first packets. Those of a network with icc=false
// judge each packet.
func Eligible(n spec.Network) bool { return n.ICC() }

// MayLeaveTunnel reports whether a network's packets may go to other nodes without its VXLAN device. They are not
// encrypted then.
func MayLeaveTunnel(n spec.Network) bool {
	return Eligible(n) && !n.UsesWireGuard() && n.Driver != spec.DriverBridge
}
