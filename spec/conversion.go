package spec

import (
	"net/netip"
)

// The steps in which a network or a cluster turns encryption on, in order. The managers take a step when all nodes have
// applied the one before. So nodes that are one step apart still understand each other.
const (
	EncryptAccept = "accept" // nodes accept encrypted packets too, and try WireGuard
	EncryptSend   = "send"   // nodes send encrypted, and still accept plain packets
	EncryptRefuse = "refuse" // all nodes send encrypted, and begin to refuse plain packets
	EncryptDone   = "done"   // only in Encryption.All
)

// UsesWireGuard reports whether the network is encrypted, or is turning encryption on.
func (n Network) UsesWireGuard() bool { return n.Encrypted || n.Encrypting != "" }

// InWireGuard reports whether this node sends a network's packets by WireGuard, or is about to. That may be the mesh's.
func (v *View) InWireGuard(n Network) bool {
	return n.Driver != DriverBridge && (n.UsesWireGuard() || InMesh(v.Underlay.Addr))
}

// SendsEncrypted reports whether a node that knows the network in this state sends its packets through WireGuard.
func (n Network) SendsEncrypted() bool { return n.Encrypted || n.Encrypting == EncryptSend }

// ProbeNetwork returns PathNetwork, which is encrypted if all networks are.
func (v *View) ProbeNetwork() Network {
	n := PathNetwork
	switch all := v.Encryption.All; all {
	case "":
		n.Encrypted = v.EncryptAll
	case EncryptAccept, EncryptSend:
		n.Converted, n.Encrypting = true, all
	default:
		n.Converted, n.Encrypted = true, true
	}
	return n
}

// TrialNetwork is like PathNetwork, and always encrypted. Nodes have it during the step EncryptAccept. Its echoes take
// the way that a converted network's packets will take, so they find a firewall before a connection does.
var TrialNetwork = Network{ID: "shoaltrial22", Name: "trial", Driver: DriverOverlay, VNI: 4093, Internal: true,
	Subnets: []netip.Prefix{RouterPrefix}, Encrypted: true, Converted: true}

// HasTrial reports whether the node has TrialNetwork.
func (v *View) HasTrial() bool {
	for i := range v.Networks {
		if v.Networks[i].Encrypting == EncryptAccept {
			return true
		}
	}
	return v.Encryption.All == EncryptAccept
}

// EncryptedPrefix6 is EncryptedPrefix for converted networks on an underlay of IPv6. Their VXLAN devices can't change
// their IP version.
var EncryptedPrefix6 = netip.MustParsePrefix("fd53:686f:616c:e::/112")

// EncryptedAddr6 is EncryptedAddr in EncryptedPrefix6. Both end in the same two octets.
func EncryptedAddr6(number int, generation uint64) netip.Prefix {
	v4 := EncryptedAddr(number, generation)
	b := EncryptedPrefix6.Addr().As16()
	copy(b[14:], v4.Addr().AsSlice()[2:])
	return netip.PrefixFrom(netip.AddrFrom16(b), 96+v4.Bits())
}
