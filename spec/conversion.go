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

// These steps can come before EncryptAccept.
const (
	EncryptTry    = "try"    // the nodes of an upgraded cluster try WireGuard, and its networks stay as they are
	EncryptReturn = "return" // DecryptSend was reversed, and nodes complete it
)

// The steps in which a network or a cluster turns encryption off, in order.
const (
	DecryptTry     = "try"     // nodes try plain VXLAN, and the network stays encrypted
	DecryptAccept  = "accept"  // nodes accept plain packets too
	DecryptSend    = "send"    // nodes send plain packets, and still accept encrypted ones
	DecryptRelease = "release" // all nodes send plain packets, and raise the MTU
)

// Changes reports whether the network is turning encryption on or off.
func (n Network) Changes() bool { return n.Encrypting != "" || n.Decrypting != "" }

// WantsEncryption reports whether the network is encrypted when its steps have ended.
func (n Network) WantsEncryption() bool { return n.Decrypting == "" && n.UsesWireGuard() }

// UsesWireGuard reports whether nodes accept the network's packets from WireGuard.
func (n Network) UsesWireGuard() bool {
	return n.Encrypted || n.Changes() && n.Decrypting != DecryptRelease
}

// InWireGuard reports whether this node sends a network's packets by WireGuard, or is about to. That may be the mesh's.
func (v *View) InWireGuard(n Network) bool {
	return n.Driver != DriverBridge && (n.UsesWireGuard() || InMesh(v.Underlay.Addr))
}

// SendsEncrypted reports whether a node that knows the network in this state sends its packets through WireGuard.
func (n Network) SendsEncrypted() bool {
	return n.Encrypted || n.Encrypting == EncryptSend || n.Decrypting == DecryptAccept
}

// Changes reports whether the cluster is turning encryption on or off.
func (e Encryption) Changes() bool { return e.Encrypting() != "" || e.Off != "" }

// Encrypting returns the step of a cluster that is turning encryption on, or "".
func (e Encryption) Encrypting() string {
	switch {
	case e.Planned:
		return EncryptTry
	case e.All == EncryptDone:
		return ""
	}
	return e.All
}

// ProbeNetwork returns PathNetwork, which is encrypted if all networks are, and takes the cluster's steps. atJoin is
// whether the cluster encrypted all networks when the node joined. It counts until the cluster's first step.
func (e Encryption) ProbeNetwork(atJoin bool) Network {
	n := PathNetwork
	n.Opened, n.Decrypting = e.Opened, e.Off
	switch {
	case e.All == EncryptRefuse, e.All == EncryptDone, e.Off == DecryptTry:
		n.Encrypted, n.Converted = true, !e.FromInit
	case e.All != "", e.Off != "":
		n.Encrypting, n.Converted = e.All, e.Off != DecryptRelease
	default:
		n.Encrypted = atJoin && e.AllVersion == 0
	}
	return n
}

// ProbeNetwork is Encryption.ProbeNetwork for this node.
func (v *View) ProbeNetwork() Network { return v.Encryption.ProbeNetwork(v.EncryptAll) }

// TrialNetwork is like PathNetwork, and always encrypted. Nodes have it during EncryptTry and EncryptAccept. Its echoes
// take the way that a converted network's packets will take, so they find a firewall before a connection does.
var TrialNetwork = Network{ID: "shoaltrial22", Name: "trial", Driver: DriverOverlay, VNI: 4093, Internal: true,
	Subnets: []netip.Prefix{RouterPrefix}, Encrypted: true, Converted: true}

// PlainTrialNetwork is TrialNetwork for DecryptTry and DecryptAccept. It is never encrypted, and carries only echoes.
var PlainTrialNetwork = Network{
	ID: "shoalplain22", Name: "plain-trial", Driver: DriverOverlay, VNI: 4092, Internal: true, Subnets: []netip.Prefix{RouterPrefix},
}

// Trial returns the ID of the network whose echoes a network's step waits for, or "".
func (n Network) Trial() string {
	switch {
	case n.Encrypting == EncryptAccept:
		return TrialNetwork.ID
	case n.Decrypting == DecryptTry, n.Decrypting == DecryptAccept:
		return PlainTrialNetwork.ID
	}
	return ""
}

// Trial is Network.Trial for the cluster's step.
func (e Encryption) Trial() string {
	if e.Planned && e.Converts {
		return TrialNetwork.ID
	}
	return Network{Encrypting: e.All, Decrypting: e.Off}.Trial()
}

// Tries reports whether the node has the trial network with an ID.
func (v *View) Tries(id string) bool {
	for i := range v.Networks {
		if v.Networks[i].Trial() == id {
			return true
		}
	}
	return v.Encryption.Trial() == id
}

// HasTrial reports whether the node has TrialNetwork.
func (v *View) HasTrial() bool { return v.Tries(TrialNetwork.ID) }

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
