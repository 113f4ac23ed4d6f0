package overlay

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// WireGuardPrefix and a key's generation modulo 2 is a WireGuard device in the host's namespace.
const WireGuardPrefix = reserved.DevWireGuard

// WireGuardDev returns the name of the device that has a generation of keys.
func WireGuardDev(generation uint64) string {
	return fmt.Sprintf("%s%d", WireGuardPrefix, generation%spec.MaxEncryptionKeys)
}

// EncryptedTable is the name of the table of [Secrecy].
func EncryptedTable(instance string) string { return instance + reserved.TableEncrypted }

// Secrecy keeps packets of encrypted networks from leaving or entering the node in any other
// way than by WireGuard: with an nftables table in the host's namespace, and a route that makes
// the addresses inside of WireGuard unreachable without it. It depends on no network, so that it
// is there before the first packet.
type Secrecy struct {
	Table string
	Port  int // UDP, of VXLAN
	// Converts is set if the cluster has converted networks, whose VNIs don't show that they are encrypted. Converted
	// then lists those that may take either way, unless they are in Closed; see [Join].
	Converts          bool
	Converted, Closed string
	V6                bool   // they use spec.EncryptedPrefix6
	Mesh              bool   // the mesh counts as WireGuard, too
	Fault             string // observed only
}

// WireGuard is a device for one generation of keys. The Dataplane makes its private key.
type WireGuard struct {
	Dev        string
	Generation uint64
	Port       int          // UDP
	Addr       netip.Prefix // this node's inside, and all nodes'
	Addr6      netip.Prefix // the same in spec.EncryptedPrefix6; invalid: none
	MTU        int          // bytes; wanted: 0 for the underlay's less the overhead
	Less       int          // wanted only: see VXLAN.Less
	Fault      string       // observed only: mendable in place
	Broken     bool         // observed only: must be made anew
}

// WGPeer is another node on a WireGuard device: it alone can send from Addr, and read what is
// sent there.
type WGPeer struct {
	Dev      string
	Public   [spec.EncryptionKeySize]byte
	Endpoint netip.AddrPort // on the underlay; observed: the wanted one, too, if the peer is heard from elsewhere
	Addr     netip.Addr     // inside
	Addr6    netip.Addr     // see WireGuard.Addr6
	// Alive: the session is kept up, because a network here has tasks there. So the first
	// packet to new keys needn't wait for a handshake.
	Alive bool
	Fault string // observed only
}

// HandshakeCheck is how soon a pass follows one that has begun a handshake. It sees whether that needs a repeat.
const HandshakeCheck = 500 * time.Millisecond

// greets reports whether an operation may begin a handshake.
func greets(op reconcile.Op) bool {
	o, _ := op.(Op)
	p, _ := o.Target.(WGPeer)
	return o.Verb == Put && p.Alive
}

type (
	secrecyKey struct{}
	wgPeerKey  struct {
		dev string
		key [spec.EncryptionKeySize]byte
	}
)

// Key implements Object.
func (Secrecy) Key() any { return secrecyKey{} }

// Key implements Object.
func (o WireGuard) Key() any { return deviceKey{"", o.Dev} }

// Key implements Object.
func (o WGPeer) Key() any { return wgPeerKey{o.Dev, o.Public} }

func (Secrecy) rank() int   { return rankNode }
func (WireGuard) rank() int { return rankNamespace }
func (WGPeer) rank() int    { return rankSysctl } // before any VXLAN device

func (Secrecy) place() string   { return "" }
func (WireGuard) place() string { return "" }
func (WGPeer) place() string    { return "" }

func (Secrecy) device() string   { return "" }
func (WireGuard) device() string { return "" }
func (o WGPeer) device() string  { return o.Dev }

func (Secrecy) label() string     { return "encryption" }
func (o WireGuard) label() string { return "device " + o.Dev }
func (o WGPeer) label() string    { return "encryption to " + o.Addr.String() + " on " + o.Dev }

func (Secrecy) order() string     { return "encrypted" }
func (o WireGuard) order() string { return o.Dev }
func (o WGPeer) order() string    { return fmt.Sprintf("%s %s %x", o.Dev, o.Addr, o.Public) }

func (o Secrecy) String() string {
	s := fmt.Sprintf("table %s that keeps encrypted networks on UDP port %d to WireGuard", o.Table, o.Port)
	if o.Mesh {
		s += " and the mesh"
	}
	if o.Converts {
		s += fmt.Sprintf("; converted VNIs %s; closed %s", o.Converted, o.Closed)
	}
	return s + fault(o.Fault)
}

func (o WireGuard) String() string {
	return fmt.Sprintf("device %s wireguard generation %d port %d address %s mtu %s%s%s", o.Dev, o.Generation, o.Port, o.Addr, mtu(o.MTU), fault(o.Fault), broken(o.Broken))
}

func (o WGPeer) String() string {
	s := fmt.Sprintf("peer %x… on %s at %s is %s", o.Public[:4], o.Dev, o.Endpoint, o.Addr)
	if o.Alive {
		s += ", kept alive"
	}
	return s + fault(o.Fault)
}

// encryption adds WireGuard with all nodes that have keys, if the cluster has encrypted
// networks. A node has its devices before it has tasks, so that the others' first packets find
// them.
func (s *State) encryption(v indexed, self spec.Peer) {
	if !v.Encryption.On() {
		return
	}
	s.Add(secrecy(v.View))
	if v.Underlay.EncryptionPort == 0 || spec.InMesh(v.Underlay.Addr) {
		return
	}
	all, some := v.ProbeNetwork().UsesWireGuard(), false
	for _, n := range v.Networks {
		all, some = all || n.UsesWireGuard() && published(v.View, n.ID), some || n.UsesWireGuard()
	}
	// talks reports whether this node exchanges packets with another.
	talks := func(node string) bool {
		return some && slices.ContainsFunc(v.endpoints[:], func(r *spec.Roster) bool {
			return slices.ContainsFunc(r.On(node), func(e *spec.Endpoint) bool {
				n, ok := v.Network(e.Network)
				return ok && n.UsesWireGuard()
			})
		})
	}
	for g := max(v.Encryption.Keep, 1); g <= v.Encryption.Newest; g++ {
		if g+spec.MaxEncryptionKeys <= v.Encryption.Newest {
			continue // its device has a newer one
		}
		dev := WireGuardDev(g)
		s.Add(WireGuard{Dev: dev, Generation: g, Port: v.Underlay.EncryptionPort + int(g%spec.MaxEncryptionKeys), Addr: spec.EncryptedAddr(self.Number, g),
			Addr6: inside6(v.View, self.Number, g), Less: spec.WireGuardOverhead(v.Underlay.Addr) - spec.VXLANOverhead(v.Underlay.Addr)})
		// The way back to a node may be ESP's. WireGuard has checked the source.
		s.Add(Sysctl{"", dev, "net.ipv4.conf." + dev + ".rp_filter", "2"})
		s.PortOwners[dev] = objects.Owner{Kind: objects.Node}
		for _, p := range v.Peers {
			k, ok := p.Keys.Of(g)
			if !ok || v.Meshed(p) || p.ID == v.Self || p.Number < 1 || p.Number > spec.MaxNodes || !p.Addr.IsValid() || p.Addr.Is4() != v.Underlay.Addr.Is4() {
				continue
			}
			s.Add(WGPeer{Dev: dev, Public: k.Public, Endpoint: netip.AddrPortFrom(p.Addr, uint16(k.Port)), Addr: spec.EncryptedAddr(p.Number, g).Addr(),
				Addr6: inside6(v.View, p.Number, g).Addr(), Alive: p.Routed() && (all || talks(p.ID))})
		}
	}
}

// source returns the source address of a network's packets; invalid or unspecified: that of the way to the
// receiver, which changes with the keys.
func source(v *spec.View, n spec.Network) netip.Addr {
	switch {
	case !n.SendsEncrypted():
		return v.Underlay.Addr
	case n.Converted && v.Underlay.Addr.Is6():
		return netip.IPv6Unspecified() // makes it a device of IPv6
	}
	return netip.Addr{}
}

// outgrows reports whether a network's own MTU fits the underlay only without WireGuard. Its devices then get the default,
// so that no connection depends on ICMP.
func outgrows(v *spec.View, self spec.Peer, n spec.Network) bool {
	at := v.Underlay.Addr
	return n.UsesWireGuard() && n.MTU > self.MTU-n.Overhead(at) && n.MTU <= self.MTU-spec.VXLANOverhead(at)
}

// Keys returns the public keys of the devices that were observed, as a node announces them.
func (s State) Keys() []spec.EncryptionKey { return s.PublicKeys.Keys() }

// foldingLink gives an internal network in WireGuard an egress link without addresses and routes. Only the fast path
// uses that link, for folded packets.
func (s *State) foldingLink(v *spec.View, n *network) {
	if unlinked := n.Internal && !n.entered; unlinked && n.ICC() && v.InWireGuard(n.Network) {
		s.Add(Egress{Netns: n.ns, Network: n.ID, Dev: n.hostIf, MTU: n.mtu, Less: n.less})
		s.Add(Sysctl{"", n.hostIf, "net.ipv6.conf." + n.hostIf + ".disable_ipv6", "1"})
	}
}
