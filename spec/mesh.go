package spec

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
)

// Whether tasks are kept from the programs of other hosts. A mesh from before version 1.0.0 has neither value, and doesn't.
const (
	IsolationOn  = "on"
	IsolationOff = "off"
)

// MaxMeshEndpoints is how many addresses a node of the mesh can announce.
const MaxMeshEndpoints = 8

// MeshNode tells other nodes how to reach one through the mesh. Its values are never changed.
type MeshNode struct {
	Key []byte `json:"key,omitempty" level:"20"` // public, of WireGuard
	// Endpoints are the machine's addresses with the mesh's port, the advertised one first.
	Endpoints []netip.AddrPort `json:"endpoints,omitempty" level:"20"`
	// Relay is set if other nodes can probably reach it there, so that it can pass packets on.
	Relay bool `json:"relay,omitempty" level:"20"`
}

// Same compares two nodes, which may be nil.
func (m *MeshNode) Same(o *MeshNode) bool {
	if m == nil || o == nil {
		return m == o
	}
	return bytes.Equal(m.Key, o.Key) && slices.Equal(m.Endpoints, o.Endpoints) && m.Relay == o.Relay
}

// HasAddrIn reports whether the machine has announced an address of a range. It accepts a nil receiver.
func (m *MeshNode) HasAddrIn(p netip.Prefix) bool {
	return m != nil && slices.ContainsFunc(m.Endpoints, func(a netip.AddrPort) bool { return p.Contains(a.Addr()) })
}

// Validate reports what is wrong with what a node announces.
func (m *MeshNode) Validate() error {
	if len(m.Key) != EncryptionKeySize || bytes.Equal(m.Key, make([]byte, EncryptionKeySize)) {
		return fmt.Errorf("the key for the mesh is invalid: want %d bytes", EncryptionKeySize)
	}
	if len(m.Endpoints) > MaxMeshEndpoints {
		return fmt.Errorf("%d addresses for the mesh: the maximum is %d", len(m.Endpoints), MaxMeshEndpoints)
	}
	return nil
}

// MeshAddr returns a node's address in the mesh, by its number.
func MeshAddr(number int) netip.Addr { return addToV4(MeshPrefix.Addr(), uint32(number)) }

// Meshed reports whether the packets of encrypted networks take the mesh to a node, and need no WireGuard of their own. A node
// moves into the mesh only when it reaches all others there, so one end is enough.
func (v *View) Meshed(p Peer) bool { return InMesh(v.Underlay.Addr) || InMesh(p.Addr) }

// Encrypts reports whether this node can exchange packets of encrypted networks with another.
func (v *View) Encrypts(p Peer) bool { return p.Keys != PeerKeys{} || v.Meshed(p) }

// sharedRange is for the customers of carriers' NATs (RFC 6598). Some VPNs use it, too.
var sharedRange = netip.MustParsePrefix("100.64.0.0/10")

// PublicAddr reports whether an address can be reached from the Internet.
func PublicAddr(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedRange.Contains(a) && !InMesh(a)
}

// HasPublicAddr reports whether the other nodes reach a node at an address of the Internet.
func (n Node) HasPublicAddr() bool { return PublicAddr(n.Addr) || PublicAddr(n.DataPathAddr) }
