package spec

import "net/netip"

// relayVNI is below the VNIs of networks, and that of PathNetwork.
const relayVNI = 4094

// RelayNetwork returns the network on which nodes pass packets for floating addresses to each other.
// These may belong to any service, so it is encrypted if the cluster has an encrypted network.
func (v *View) RelayNetwork() Network {
	return Network{Name: "relay", Driver: DriverOverlay, VNI: relayVNI, Encrypted: v.Encryption.On() && !v.Encryption.PlainRelay}
}

// Reach returns where a network's packets for a node go: its underlay address, or that inside
// of WireGuard. A node that has no key of the generation in use, because its agent was down
// while it was introduced, is sent to with the one before.
func (v *View) Reach(n Network, p Peer) netip.Addr {
	if !n.SendsEncrypted() {
		return p.Addr
	}
	if v.Meshed(p) {
		return MeshAddr(p.Number)
	}
	inside := EncryptedAddr
	if n.Converted && v.Underlay.Addr.Is6() {
		inside = EncryptedAddr6
	}
	for g := v.Encryption.Use; g > 0 && g >= v.Encryption.Keep; g-- {
		if _, ok := p.Keys.Of(g); ok {
			return inside(p.Number, g).Addr()
		}
	}
	return inside(p.Number, v.Encryption.Use).Addr()
}
