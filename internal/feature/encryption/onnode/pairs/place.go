package pairs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const (
	// maxAsked is how many nodes this one asks for keys, and maxPairs with how many it has some.
	maxAsked = 32
	maxPairs = 256
	// probeKernelEvery is how often a node without ESP looks again: somebody may install a module.
	probeKernelEvery = 5 * time.Minute
)

// place is this node's end of all pairs.
type place struct {
	esp.Want
	addr       netip.Addr // on the underlay
	port       uint16     // of VXLAN
	inside     netip.Addr // the source of its packets in WireGuard
	generation uint64     // the newest of WireGuard's keys
	unable     error      // why it uses no ESP
	others     map[string]other
}

// other is a node that this one reaches by WireGuard.
type other struct {
	spec.Peer
	talks bool // the two keep a session of WireGuard
	mtu   int  // of the packets inside
}

var (
	errForced = errors.New("the agent runs with --cipher wireguard")
	errIdle   = errors.New("the node has no encrypted network")
)

// ability remembers whether the kernel has ESP.
type ability struct {
	asked time.Time
	err   error
}

func (a *ability) check(k esp.Kernel, underlay netip.Addr, now time.Time) error {
	if a.asked.IsZero() || a.err != nil && now.Sub(a.asked) >= probeKernelEvery {
		a.asked, a.err = now, k.Probe(underlay)
	}
	return a.err
}

// look reads the View, and has a pair for each node that this one talks to.
func (p *Part) look(ctx context.Context, now time.Time) {
	var unheard []netip.Addr
	if p.cfg.Unheard != nil {
		unheard = p.cfg.Unheard()
	}
	here := placeIn(p.cfg.View(), p.cfg.Overlay(), unheard)
	switch {
	case here.Device.MTU == 0:
		here.unable = errIdle
	case p.cfg.WireGuard:
		here.unable = errForced
	default:
		here.unable = p.ability.check(p.cfg.Kernel, here.addr, now)
	}
	if here.unable == nil {
		p.sweep(ctx)
	} else {
		here.Device = esp.Device{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.place = here
	asked := p.partners()
	maps.DeleteFunc(p.pairs, func(id string, x *pair) bool {
		_, known := here.others[id]
		return !known || !slices.Contains(asked, id) && x.idle()
	})
	for _, id := range asked {
		p.pairWith(id)
	}
	for id, x := range p.pairs {
		x.other, x.asks = here.others[id], slices.Contains(asked, id)
	}
}

// pairWith returns the pair with a node of p.place, which may be new. p.mu is held.
func (p *Part) pairWith(id string) *pair {
	if p.pairs[id] == nil {
		p.pairs[id] = &pair{other: p.place.others[id], keying: make(turn, 1)}
	}
	return p.pairs[id]
}

// partners returns the nodes that this one asks for keys. p.mu is held.
func (p *Part) partners() (ids []string) {
	for id, o := range p.place.others {
		if o.talks {
			ids = append(ids, id)
		}
	}
	if len(ids) > maxAsked {
		ids = slices.DeleteFunc(ids, func(id string) bool { return !p.watched[id] })
	}
	slices.Sort(ids)
	return ids[:min(len(ids), maxAsked)]
}

// placeIn finds this node's place in a View, and in what the kernel has of the overlay. ESP is only for nodes that answer
// by WireGuard, which must be able to take over.
func placeIn(v *spec.View, seen *overlay.State, unheard []netip.Addr) (here place) {
	if v == nil || seen == nil || !v.Encryption.On() {
		return here
	}
	self, known := v.Peer(v.Self)
	if !known {
		return here
	}
	here = place{addr: v.Underlay.Addr, port: uint16(v.Underlay.VXLANPort), generation: v.Encryption.Newest} //nolint:gosec // it is validated
	here.Self, here.Members = self.Number, members(v)
	if !slices.ContainsFunc(v.Networks, spec.Network.SendsEncrypted) {
		return here
	}
	use := v.Encryption.Use
	for generation := range uint64(spec.MaxEncryptionKeys) {
		if d, ok := seen.Get(overlay.WireGuard{Dev: overlay.WireGuardDev(generation)}.Key()).(overlay.WireGuard); ok {
			here.Sources = append(here.Sources, d.Addr.Addr(), d.Addr6.Addr())
			if d.Generation == use {
				here.Device, here.inside = esp.Device{MTU: d.MTU, Splits: here.addr.Is6()}, d.Addr.Addr()
			}
		}
	}
	here.others = map[string]other{}
	for _, peer := range v.Peers {
		inside := v.Reach(spec.Network{Encrypted: true}, peer)
		tunnel, ok := tunnelTo(seen, peer, inside)
		if !ok || !peer.Routed() || slices.Contains(unheard, inside) {
			continue
		}
		theirs := cmp.Or(peer.MTU, self.MTU) - spec.WireGuardOverhead(peer.Addr)
		here.others[peer.ID] = other{Peer: peer, talks: tunnel.Alive && peer.Answers, mtu: min(here.Device.MTU, max(theirs, spec.MinMTU))}
	}
	return here
}

// tunnelTo returns the peer of WireGuard that has a node's address.
func tunnelTo(seen *overlay.State, peer spec.Peer, inside netip.Addr) (overlay.WGPeer, bool) {
	for _, k := range peer.Keys {
		t, ok := seen.Get(overlay.WGPeer{Dev: overlay.WireGuardDev(k.Generation), Public: k.Public}.Key()).(overlay.WGPeer)
		if ok && t.Addr == inside {
			return t, true
		}
	}
	return overlay.WGPeer{}, false
}

// members returns the nodes' addresses by their numbers, or nil while the View may lack some.
func members(v *spec.View) map[int]netip.Addr {
	if !v.Complete {
		return nil
	}
	all := make(map[int]netip.Addr, len(v.Peers))
	for _, peer := range v.Peers {
		all[peer.Number] = peer.Addr
	}
	return all
}
