package mesh

import (
	"context"
	"net/netip"
)

// Sizes in bytes.
const (
	// MaxMTU is the MTU of the mesh's device on most nodes. Its packets fit a relay over IPv6, and a direct way over
	// IPv6 and PPPoE.
	MaxMTU = 1412
	// MinMTU leaves room for IPv6 inside of VXLAN. Narrower ways split packets.
	MinMTU = 1330

	sealing   = 32 // WireGuard's header and tag
	maxPacket = MaxMTU + sealing + headerSize
)

// Key is a key of Curve25519.
type Key [32]byte

// Node is another node of the mesh.
type Node struct {
	Number    int              `json:"number"`
	Key       Key              `json:"key"` // public
	Endpoints []netip.AddrPort `json:"endpoints,omitempty"`
	Relay     bool             `json:"relay,omitempty"` // strangers can probably reach it at an endpoint
	// Former are the addresses that it still uses while its cluster moves into the mesh.
	Former []netip.Addr `json:"former,omitempty"`
}

// Self is this node.
type Self struct {
	Cluster string `json:"cluster"`
	Number  int    `json:"number"`
	Key     Key    `json:"key"`  // private
	Port    uint16 `json:"port"` // UDP and TCP
	// Settings are those to start with. Other ones don't make another node, so the process gets them apart.
	Settings Settings `json:"-"`
}

// Settings are what the agent can change while the mesh runs.
type Settings struct {
	Forwarded bool `json:"forwarded,omitempty"` // a NAT is said to pass the mesh's port to this node
	// Isolated: this node's tasks send from its address for tasks, which reaches only published ports at other nodes.
	Isolated bool `json:"isolated,omitempty"`
	Routes   bool `json:"routes,omitempty"` // the node's proxy listens, so its ports count as published
}

// Link is a TCP connection that carries packets. Its values are comparable.
type Link interface{ Close() }

// Place is the other end of a UDP flow, or a link.
type Place struct {
	Addr  netip.AddrPort
	Local netip.Addr // the address to send from; invalid: the route's
	Link  Link       // nil: UDP
	Side  bool       // the flow is one of a second port, which the kernel has chosen
}

// Sender sends a packet that consists of head and body. It doesn't wait, and keeps neither slice.
type Sender interface {
	Send(to Place, head, body []byte)
}

// Machine is what an Engine needs of its node. Only Dial may block, or call the Engine.
type Machine interface {
	Sender
	// Knock sends a packet that passes this node's router and expires at the next. It opens the NAT here, and leaves
	// no entry in the other NAT that would take the port.
	Knock(to netip.AddrPort, packet []byte)
	// Probe sends a packet from a new port, so that a firewall can't take it for an answer.
	Probe(to netip.AddrPort, packet []byte)
	// Source returns the address from which the machine would send to another, or the zero Addr.
	Source(to netip.Addr) netip.Addr
	// Dial opens a link. The Machine gives its packets to Receive, and calls Closed at its end.
	Dial(ctx context.Context, to netip.AddrPort) (Link, error)
	// Greet has WireGuard send something to a node, so that it shakes hands if it must.
	Greet(number int)
	// Changed is called when Shortcuts may return something else.
	Changed()
}
