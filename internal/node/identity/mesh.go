package identity

import (
	"errors"
	"net/netip"

	"github.com/shoalnet/shoal/spec"
)

// Outer is how a node of the mesh is found outside of it.
type Outer struct {
	// Advertised is the address that the node announces first. With Forwarded it is a NAT's, which leads here.
	Advertised netip.Addr `json:"advertised,omitzero"`
	Forwarded  bool       `json:"forwarded,omitempty"`
	// Flag is the --advertise-addr that the agent has last run with; nil: unknown.
	Flag *string `json:"flag,omitempty"`
	// Hidden is set if other nodes can't reach this one by themselves, so that it is no relay.
	Hidden bool `json:"hidden,omitempty"`
	// Shut is set while no unasked packet is known to reach it, so that it is no relay either.
	Shut bool `json:"shut,omitempty"`
	// Seeds and Relays lead back to the cluster: the hosts that users have named, and the relays last heard of.
	Seeds  []string         `json:"seeds,omitempty"`
	Relays []netip.AddrPort `json:"relays,omitempty"`
}

// InMesh reports whether the node has its address in the mesh.
func (id *Identity) InMesh() bool { return id.Cluster.Mesh && spec.InMesh(id.Addr) }

// EnterMesh gives the node the address of its number in the mesh.
func (id *Identity) EnterMesh() {
	id.Outer.Advertised, id.Outer.Forwarded = id.Addr, id.NATed
	id.Addr, id.ListenAddr, id.DataPathAddr = spec.MeshAddr(id.Number), netip.Addr{}, netip.Addr{}
	id.NATed, id.Homes = false, nil
}

// Readvertise takes a new value of the agent's --advertise-addr as the address that a node in the mesh announces first. The
// value that init or join have overruled stays overruled.
func (id *Identity) Readvertise(flag string) {
	was := id.Outer.Flag
	if !id.InMesh() || was != nil && *was == flag {
		return
	}
	id.Outer.Flag = new(flag)
	if at, err := netip.ParseAddrPort(flag); err == nil {
		flag = at.Addr().String()
	}
	// The flag of an earlier version is unknown. A NAT's address in it is most likely the newer one.
	if a, err := advertiseAddr(flag, id.Outer.Advertised.Is6()); flag != "" && err == nil && !spec.InMesh(a) &&
		(was != nil || id.Outer.Forwarded && !OwnAddr(a) && spec.PublicAddr(a)) {
		id.Outer.Advertised, id.Outer.Forwarded = a, !OwnAddr(a)
	}
}

// ControlAt returns the address that the control port is bound to. In the mesh that is all of them, because the machine's own
// can change.
func (id *Identity) ControlAt() netip.AddrPort {
	if id.InMesh() {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(id.ControlPort))
	}
	return netip.AddrPortFrom(id.Listen(), uint16(id.ControlPort))
}

// FitMesh refuses the flags that mean nothing in the mesh.
func (f AddrFlags) FitMesh() error {
	for _, flag := range []string{f.Listen, f.DataPath} {
		if at, err := netip.ParseAddrPort(flag); err == nil {
			flag = at.Addr().String()
		}
		if a, err := spec.ParseAddr(flag); flag != "" && (err != nil || !a.IsUnspecified()) {
			return errors.New("a node of the mesh uses all addresses of its machine: leave out --listen-addr and --data-path-addr")
		}
	}
	return nil
}
