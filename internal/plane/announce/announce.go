// Package announce describes how a node has floating addresses and tells its links of them: the kernel's state, the
// changes that lead to the desired state, and the frames of ARP and NDP. It is pure; package host does the work.
package announce

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// Kernel is the network of a node's own namespace.
type Kernel interface {
	// Observe reads the devices and their addresses.
	Observe() (State, error)
	// Apply makes one change. It succeeds if the change was made before.
	Apply(Op) error
	// Watch calls changed when a device or an address may have changed, until ctx ends.
	Watch(ctx context.Context, changed func()) error
	// Router returns the next hop of the default route over a device, or the zero Addr.
	Router(d Device, v6 bool) netip.Addr
	// Open joins a device's link. It calls heard, from several goroutines, with each frame that Parse may understand.
	// The frame is valid during the call.
	Open(d Device, heard func(Frame)) (Link, error)
}

// Link sends frames on a device.
type Link interface {
	// Send sends a frame, which may get lost.
	Send(Frame) error
	// Close returns once no more frames are heard.
	Close()
}

// State is what the kernel has.
type State struct {
	Devices []Device
	// Placed has this agent's floating addresses, with the time that each has left.
	Placed map[Placement]time.Duration
}

// Placement is an address on a device.
type Placement struct {
	Addr   netip.Addr
	Device string
}

// Device is a network device.
type Device struct {
	Index int
	Name  string
	MAC   net.HardwareAddr // nil: the device has no ARP
	Up    bool             // it is switched on, and has a carrier
	Addrs []netip.Prefix   // without this agent's floating addresses
}
