package overlay

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// A converted network keeps its VXLAN device, and with it all routes and connections. The device takes packets from the
// underlay and from WireGuard alike. So the steps only change the host's rules, the device's source address, and where
// its forwarding entries lead. A network that was created encrypted becomes such a network when it turns encryption off.
// On an underlay of IPv6 it then needs a new device, because its first one is of IPv4.

// TrialOwner is who the objects of spec.TrialNetwork are for.
const TrialOwner = "trial of WireGuard"

// PlainTrialOwner is who the objects of spec.PlainTrialNetwork are for.
const PlainTrialOwner = "trial of plain VXLAN"

// RouteBlackhole is the Route.Type that drops packets without an answer.
const RouteBlackhole = "blackhole"

// HasSource reports whether the device's packets have a fixed source address.
func (o VXLAN) HasSource() bool { return o.Local.IsValid() && !o.Local.IsUnspecified() }

// Becomes reports whether a device can get the tunnel of another in place. It can give up its source address, get
// one, or take another one of IPv4. With IPv6, the kernel goes on sending from the one that it has cached until the
// forwarding entry changes. All entries do when a device gets a source, because they leave WireGuard.
func (o VXLAN) Becomes(want VXLAN) bool {
	cached := want.Local.Is6() && want.HasSource() && o.HasSource()
	changes := o.Local.Is6() == want.Local.Is6() && !cached
	return o.VNI == want.VNI && o.Port == want.Port && (o.Local == want.Local || changes)
}

// secrecy returns the Secrecy of a View.
func secrecy(v *spec.View) Secrecy {
	o := Secrecy{Table: EncryptedTable(v.Instance), Port: v.Underlay.VXLANPort, Mesh: slices.ContainsFunc(v.Peers, v.Meshed)}
	if !v.Encryption.Converts {
		return o
	}
	var converted, closed []uint32
	for _, n := range append(slices.Clip(v.Networks), v.ProbeNetwork(), spec.TrialNetwork) {
		if n.ID == spec.TrialNetwork.ID && !v.HasTrial() {
			continue
		}
		if n.Converted || n.Opened {
			converted = append(converted, n.WireVNI())
		}
		if n.Encrypted { // also one that was created so: see keeping
			closed = append(closed, n.WireVNI())
		}
	}
	o.Converts, o.V6, o.Converted, o.Closed = true, v.Underlay.Addr.Is6(), Join(converted), Join(closed)
	return o
}

// keeping returns o with the networks of another, for a View that may lack some. One of these may be gone, and a new
// network may have its VNI.
func (o Secrecy) keeping(had Secrecy) Secrecy {
	if o.Converts {
		o.Converted, o.Closed = unionOfVNIs(o.Converted, had.Converted), unionOfVNIs(o.Closed, had.Closed)
	}
	return o
}

func unionOfVNIs(a, b string) string {
	var vnis []uint64
	for _, text := range split(a + " " + b) {
		if n, err := strconv.ParseUint(text, 10, 24); err == nil {
			vnis = append(vnis, n)
		}
	}
	return Join(vnis)
}

// inside6 returns a node's IPv6 address inside of WireGuard; invalid: it needs none.
func inside6(v *spec.View, number int, generation uint64) netip.Prefix {
	if !v.Encryption.Converts || !v.Underlay.Addr.Is6() {
		return netip.Prefix{}
	}
	return spec.EncryptedAddr6(number, generation)
}

// trial adds the namespaces of the trial networks, while the node has these.
func (s *State) trial(v *spec.View, self spec.Peer) {
	if v.HasTrial() && v.Underlay.EncryptionPort != 0 {
		s.probes(v, self, spec.TrialNetwork, objects.Owner{Kind: TrialOwner})
	}
	if v.Tries(spec.PlainTrialNetwork.ID) {
		s.probes(v, self, spec.PlainTrialNetwork, objects.Owner{Kind: PlainTrialOwner})
	}
}

// noRoute returns the type of the route for a network's addresses that have no other. While the network may get a new
// device, which lacks its routes for a moment, senders must retry instead of getting an error.
func noRoute(v *spec.View, n spec.Network) string {
	if n.Decrypting == spec.DecryptAccept && v.Underlay.Addr.Is6() {
		return RouteBlackhole
	}
	return "unreachable"
}
