package esp

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// policies returns the policies of a session. Like WireGuard, they accept an address only from its node. Folded packets
// need none for that: the fast path takes them before the kernel's check, and checks them itself.
func (w Want) policies(s Session) []Policy {
	out := func(state State, from, to netip.Prefix) Policy {
		return Policy{Selector: Selector{true, from, to}, Node: state.Node, Src: state.Src, Dst: state.Dst, SPI: state.SPI}
	}
	in := func(from, to netip.Prefix) Policy {
		return Policy{Selector: Selector{false, from, to}, Node: s.Node(), Src: s.In[0].Src, Dst: s.In[0].Dst}
	}
	all := []Policy{
		out(s.Out[0], spec.EncryptedPrefix, host(reserved.ESPAddr(s.Node()))),
		out(s.Out[1], reserved.FoldedOf(w.Self), reserved.FoldedOf(s.Node())),
	}
	for generation := range uint64(spec.MaxEncryptionKeys) {
		other := host(spec.EncryptedAddr(s.Node(), generation).Addr())
		all = append(all, out(s.Out[0], spec.EncryptedPrefix, other), in(other, spec.EncryptedPrefix))
		if s.Out[0].Dst.Is6() {
			other = host(spec.EncryptedAddr6(s.Node(), generation).Addr())
			all = append(all, out(s.Out[1], spec.EncryptedPrefix6, other), in(other, spec.EncryptedPrefix6))
		}
	}
	return all
}

// routes returns the routes to a node, one for each address that this node has inside of WireGuard.
func (w Want) routes(node int) (all []Route) {
	for generation := range uint64(spec.MaxEncryptionKeys) {
		for _, inside := range []func(int, uint64) netip.Prefix{spec.EncryptedAddr, spec.EncryptedAddr6} {
			if own := inside(w.Self, generation).Addr(); slices.Contains(w.Sources, own) {
				all = append(all, Route{Dst: inside(node, generation).Addr(), Src: own})
			}
		}
	}
	return all
}

// Ready reports whether the kernel has all that a session needs, apart from routes.
func (w Want) Ready(s Session, h Have) bool {
	return h.Device == w.Device && h.Keyed(s) &&
		!slices.ContainsFunc(w.policies(s), func(p Policy) bool { return !p.servedBy(h) })
}

// servedBy reports whether the kernel has the policy, or has it with keys that it still has.
func (p Policy) servedBy(h Have) bool {
	was := h.Policies[p.Selector]
	if p.Out {
		p.SPI = was.SPI
		_, keyed := h.States[State{Node: p.Node, Src: p.Src, Dst: p.Dst, SPI: p.SPI, Inner6: p.To.Addr().Is6()}]
		return keyed && was == p
	}
	return was == p
}

// Routed reports whether the kernel sends a node's packets by ESP.
func (h Have) Routed(node int) bool {
	return slices.ContainsFunc(h.Routes, func(r Route) bool {
		number, _ := spec.EncryptedNode(r.Dst)
		return number == node
	})
}

// unwanted returns the states, the policies and the device that the kernel has beyond w.
func (w Want) unwanted(h Have) (objects []any) {
	states, selectors := map[State]bool{}, map[Selector]bool{}
	for _, pair := range w.Pairs {
		for _, s := range pair.states() {
			states[s] = true
		}
		for _, p := range w.policies(pair.Session) {
			selectors[p.Selector] = true
		}
	}
	for s := range h.States {
		if !states[s] {
			objects = append(objects, s)
		}
	}
	for selector, p := range h.Policies {
		if !selectors[selector] {
			objects = append(objects, p)
		}
	}
	if w.Device.MTU == 0 && h.Device.MTU != 0 {
		objects = append(objects, Device{})
	}
	return objects
}

// departed reports whether an object is for a node that has left the cluster, or its address.
func (w Want) departed(object any) bool {
	gone := func(node int, src, dst netip.Addr) bool {
		return w.Members != nil && w.Members[node] != src && w.Members[node] != dst
	}
	switch o := object.(type) {
	case State:
		return gone(o.Node, o.Src, o.Dst)
	case Policy:
		return gone(o.Node, o.Src, o.Dst)
	}
	return false
}

func host(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
