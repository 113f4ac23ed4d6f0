// Package esp is the plane that leads the encrypted packets for some nodes through the kernel's ESP instead of
// WireGuard. docs/design/encryption.md has the reasons.
//
// Packets keep their addresses inside of WireGuard. A host route for each node leads them to an xfrm device, which
// drops what it can't encrypt. Without that route they take WireGuard.
//
// The plane never makes a state, because it has no keys: see [Kernel.Install].
package esp

import (
	"context"
	"net/netip"
	"time"
)

const (
	// Lease is how long the routes stay without an agent. Only an agent notices that ESP no longer passes.
	Lease = 10 * time.Second
	// Linger is how long unwanted states and policies stay. The other node may use them until its Lease is over.
	Linger = 2 * Lease
	// KeyLife is when the kernel removes a state by itself.
	KeyLife = 2 * time.Hour
	// MaxPackets is how many packets the kernel sends with one state. Each is split into at most 64, so no sequence
	// number passes 32 bits. Linux 6.1 computes a wrong nonce there.
	MaxPackets = 1<<26 - 1
)

// Key is a key of AES-128, and the salt of RFC 4106.
type Key [20]byte

// State is a security association, without its key. Each is for one direction and one version of IP inside, because
// older kernels split large packets by the state's version.
type State struct {
	Node     int // the other one's number
	Src, Dst netip.Addr
	SPI      uint32
	Inner6   bool
}

// Session has the states between this node and another, for IPv4 and IPv6 inside.
type Session struct{ In, Out [2]State }

// Policy says which packets a state may carry.
type Policy struct {
	Selector
	Node     int
	Src, Dst netip.Addr
	SPI      uint32 // 0 for incoming packets, which may still have the keys before
}

// Selector identifies a Policy.
type Selector struct {
	Out      bool
	From, To netip.Prefix
}

// Route leads the packets for an address inside of WireGuard to the xfrm device.
type Route struct{ Dst, Src netip.Addr }

// Device is the xfrm device.
type Device struct {
	MTU int // 0: there is none
	// Splits is set if large packets are split before ESP. An underlay of IPv6 needs that: esp6_offload gives the last
	// piece of such a packet the nonce of the next small one.
	Splits bool
	Unfit  bool // observed only: it is down, or has other settings
}

// Pair is another node with which this one has keys.
type Pair struct {
	Session
	Carries bool // probes show that ESP passes
}

// Node returns the other node's number.
func (s Session) Node() int { return s.Out[0].Node }

// Want is the desired state.
type Want struct {
	Self    int
	Device  Device       // with the MTU of WireGuard's devices; zero: the node needs no ESP
	Sources []netip.Addr // this node's addresses on these
	Pairs   []Pair
	// Members has the address of each node by its number. nil: they aren't known yet.
	Members map[int]netip.Addr
}

// Have is what the kernel has.
type Have struct {
	Device   Device
	Index    int              // of the device
	Addrs    []netip.Addr     // of the device
	States   map[State]uint64 // with the packets that each has carried
	Policies map[Selector]Policy
	Routes   []Route

	// The Target adds these.
	At       time.Time         // when the reading began
	Renewed  time.Time         // when the Lease began
	Unwanted map[any]time.Time // since when a State, a Policy or the Device is
}

// Keyed reports whether the kernel has all states of a session.
func (h Have) Keyed(s Session) bool {
	for _, state := range s.states() {
		if _, ok := h.States[state]; !ok {
			return false
		}
	}
	return true
}

func (s Session) states() []State { return []State{s.In[0], s.In[1], s.Out[0], s.Out[1]} }

// Kernel is a node's IPsec.
type Kernel interface {
	// Probe loads the modules, and returns why the node can't use ESP on an underlay with such an address.
	Probe(underlay netip.Addr) error
	// Used reports whether the node has the xfrm device.
	Used() bool
	// Install adds a state. No key may be given twice: the kernel would begin its nonces anew.
	Install(s State, key Key, out bool) error
	Read() (Have, error)
	Apply(Op) error
	// Watch calls changed after a state or a policy was removed, until ctx ends.
	Watch(ctx context.Context, changed func()) error
	// Listen opens a socket for the probes that come to an address of the device with an index.
	Listen(device int, at netip.AddrPort) (Conn, error)
}

// Conn carries probes, which look like VXLAN to a firewall. They pass only the xfrm device, and are never fragmented.
type Conn interface {
	Send(from, to netip.Addr, payload []byte) error
	// Receive waits for a probe. The payload is valid until the next call.
	Receive() (from netip.Addr, payload []byte, err error)
	Close() error
}

// ProbeHeaders is the length of a probe without its payload: IPv4, UDP and VXLAN.
const ProbeHeaders = 20 + 8 + 8
