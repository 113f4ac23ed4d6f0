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
// its forwarding entries lead.

// TrialOwner is who the objects of spec.TrialNetwork are for.
const TrialOwner = "trial of WireGuard"

// HasSource reports whether the device's packets have a fixed source address.
func (o VXLAN) HasSource() bool { return o.Local.IsValid() && !o.Local.IsUnspecified() }

// Becomes reports whether a device can get the tunnel of another in place. It can give up its source address, or
// take another one of IPv4. With IPv6, the kernel would go on sending from the one that it has cached.
func (o VXLAN) Becomes(want VXLAN) bool {
	changes := o.Local.Is6() == want.Local.Is6() && (!want.Local.Is6() || !want.HasSource())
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
		if n.Converted && (n.ID != spec.TrialNetwork.ID || v.HasTrial()) {
			if converted = append(converted, n.VNI); n.Encrypted {
				closed = append(closed, n.VNI)
			}
		}
	}
	o.Converts, o.V6, o.Converted, o.Closed = true, v.Underlay.Addr.Is6(), Join(converted), Join(closed)
	return o
}

// keeping returns o with the networks of another, for a View that may lack some.
func (o Secrecy) keeping(had Secrecy) Secrecy {
	union := func(a, b string) string {
		var vnis []uint64
		for _, text := range split(a + " " + b) {
			if n, err := strconv.ParseUint(text, 10, 24); err == nil {
				vnis = append(vnis, n)
			}
		}
		return Join(vnis)
	}
	if o.Converts {
		o.Converted, o.Closed = union(o.Converted, had.Converted), union(o.Closed, had.Closed)
	}
	return o
}

// inside6 returns a node's IPv6 address inside of WireGuard; invalid: it needs none.
func inside6(v *spec.View, number int, generation uint64) netip.Prefix {
	if !v.Encryption.Converts || !v.Underlay.Addr.Is6() {
		return netip.Prefix{}
	}
	return spec.EncryptedAddr6(number, generation)
}

// trial adds the namespace of spec.TrialNetwork, while the node has that.
func (s *State) trial(v *spec.View, self spec.Peer) {
	if v.HasTrial() && v.Underlay.EncryptionPort != 0 {
		s.probes(v, self, spec.TrialNetwork, objects.Owner{Kind: TrialOwner})
	}
}
