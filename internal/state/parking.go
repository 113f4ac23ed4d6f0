package state

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A slot that is scaled away keeps its volume, and its peers remember its addresses. So the network parks these: it gives
// them back when the slot returns, and to others only if it has no free ones left or a user chooses them.

// maxParked bounds resting.Parked, which keeps the newest.
const maxParked = 1024

// parked are the addresses that a slot had on a network.
type parked struct {
	Service string       `json:"service,omitempty" level:"23"` // name, which a service that is created again has too
	Slot    int          `json:"slot,omitempty" level:"23"`
	Addrs   []netip.Addr `json:"addrs,omitempty" level:"23"`
}

func (r resting) parkedAt(a netip.Addr) int {
	return slices.IndexFunc(r.Parked, func(p parked) bool { return slices.Contains(p.Addrs, a) })
}

// park has some slots give up their addresses until they return.
func (sa slotAddrs) park(v *service, gone func(spec.SlotAddrs) bool) {
	for _, k := range v.SlotAddrs {
		if sa.rules < levels.V1_0 || k.Slot == anySlot || !gone(k) {
			continue
		}
		r := &sa.networks[k.Network].resting
		list := slices.DeleteFunc(slices.Clone(r.Parked), func(p parked) bool { return p.Service == v.Spec.Name && p.Slot == k.Slot })
		list = append(list, parked{v.Spec.Name, k.Slot, k.Addrs})
		r.Parked = list[max(0, len(list)-maxParked):]
	}
	sa.drop(v, new(undo), gone)
}

// unparkNext gives their addresses back to the slots that a service is about to add.
func (sa slotAddrs) unparkNext(v *service) {
	empty := v.emptySlots()
	missing := v.Spec.Replicas - v.active() - len(empty)
	for _, a := range v.Spec.Networks {
		w := sa.networks[a.Network]
		if v.Spec.Global() || !slices.ContainsFunc(w.resting.Parked, func(p parked) bool { return p.Service == v.Spec.Name }) {
			continue
		}
		for slot, left := 1, missing; left > 0; slot++ {
			if !v.hasSlot(slot) && !slices.Contains(empty, slot) {
				sa.unpark(v, slot, w, true, new(undo))
				left--
			}
		}
	}
}

// unpark gives a slot its parked addresses on a network. With early, its last task may still have them.
func (sa slotAddrs) unpark(v *service, slot int, w *network, early bool, u *undo) {
	if v == nil || !v.Stable || v.keptFor(slot, w.ID) != nil {
		return
	}
	i := slices.IndexFunc(w.resting.Parked, func(p parked) bool { return p.Service == v.Spec.Name && p.Slot == slot })
	if i < 0 {
		return
	}
	addrs := w.resting.Parked[i].Addrs
	users := v.users(slot, addrs)
	if slices.ContainsFunc(addrs, func(a netip.Addr) bool {
		return w.OnLAN() && w.around.owner(a) != "" || !w.isFree(a) && (!early || len(v.users(slot, []netip.Addr{a})) == 0)
	}) {
		return
	}
	had := v.SlotAddrs
	u.add(func() { v.SlotAddrs = had })
	for _, a := range addrs {
		for _, t := range users {
			sa.env.release(w.ID, []netip.Addr{a}, t.holder())
		}
		_ = sa.env.retake(w.ID, []netip.Addr{a}, v.slotHolder(slot)) // it is free
		u.add(func() { sa.env.release(w.ID, []netip.Addr{a}, v.slotHolder(slot)) })
		w.wake(a, u)
	}
	// On a LAN the last task may still answer. Otherwise the slot takes others if a machine has taken them meanwhile.
	v.keep(spec.SlotAddrs{Slot: slot, Network: w.ID, Addrs: addrs, Used: w.OnLAN() && len(users) > 0})
}
