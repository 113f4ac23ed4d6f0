package state

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// With stable addresses, the slot holds an address in its network, and lends it to one task at a time. The next task
// waits until the last one is released. If that one's node is down, it loses its attachment instead, so no two tasks
// ever have one address here. A slot that gives an address up leaves it to the task that has it.

// slotAddrs keeps spec.Service.SlotAddrs. That list is sorted by slot and network. It is replaced, never changed.
type slotAddrs struct {
	networks map[string]*network
	env      slotEnv
	rules    int
}

// slotEnv is what slotAddrs needs of the rest of the state.
type slotEnv interface {
	Index() uint64
	NodesWhere(func(*spec.Node) bool) []spec.Node
	mayRun(*task) bool
	end(t *task, desired string)
	touchTask(*task)
	release(network string, addrs []netip.Addr, holder string)
	retake(network string, addrs []netip.Addr, holder string) error
}

func (s *State) slotAddrs() slotAddrs { return slotAddrs{s.networks, s, s.rules} }

// anySlot is the slot of chosen addresses.
const anySlot = 0

func (v *service) slotHolder(slot int) string {
	if slot == anySlot {
		return "the replica of service " + v.Spec.Name
	}
	return fmt.Sprintf("slot %d of service %s", slot, v.Spec.Name)
}

func (v *service) findSlotAddrs(slot int, network string) (int, bool) {
	return slices.BinarySearchFunc(v.SlotAddrs, spec.SlotAddrs{Slot: slot, Network: network}, func(a, b spec.SlotAddrs) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Network, b.Network))
	})
}

// keptFor returns the addresses that a slot's tasks get on a network; none if any will do. v may be nil.
func (v *service) keptFor(slot int, network string) []netip.Addr {
	if v == nil {
		return nil
	}
	for _, slot := range []int{anySlot, slot} {
		if i, ok := v.findSlotAddrs(slot, network); ok {
			return v.SlotAddrs[i].Addrs
		}
	}
	return nil
}

// unkept returns those addresses of a task's attachment that the task holds itself. v may be nil.
func (v *service) unkept(t *task, a spec.Attachment) []netip.Addr {
	kept := v.keptFor(t.Slot, a.Network)
	if len(kept) == 0 {
		return a.Addrs
	}
	return slices.DeleteFunc(slices.Clone(a.Addrs), func(x netip.Addr) bool { return slices.Contains(kept, x) })
}

// users returns the tasks that have one of a slot's addresses.
func (v *service) users(slot int, addrs []netip.Addr) (out []*task) {
	among := v.slot(slot)
	if slot == anySlot || len(v.SlotAddrs) > 0 && v.SlotAddrs[0].Slot == anySlot {
		among = v.tasks
	}
	for _, t := range among {
		if t.holds() && slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool { return overlap(a.Addrs, addrs) }) {
			out = append(out, t)
		}
	}
	return out
}

func overlap(a, b []netip.Addr) bool {
	return slices.ContainsFunc(a, func(x netip.Addr) bool { return slices.Contains(b, x) })
}

// suitsStable reports whether a service that has the default uses stable addresses with its present spec. The default
// gives way to settings that rule them out, so it makes no spec invalid.
func (sa slotAddrs) suitsStable(v *service) bool {
	if sa.onLAN(v) {
		return v.Spec.MayBeStable() && !v.Canary.Active()
	}
	return v.hasSlotVolumes() && !v.Spec.Job() && unwired(v.Spec.Networks) == "" &&
		v.Spec.UpdatePolicy().Order == spec.StopFirst && v.Spec.RollbackPolicy().Order == spec.StopFirst
}

func (sa slotAddrs) onLAN(v *service) bool {
	return len(lansAmong(sa.networks, v.Spec.Networks)) > 0
}

// behind returns the names of the nodes that can't tell which of two tasks has an address.
func (sa slotAddrs) behind() (names []string) {
	for _, n := range sa.env.NodesWhere(func(n *spec.Node) bool { return n.Level < levels.V0_4 }) {
		names = append(names, n.Name)
	}
	return names
}

// begin gives a new service the default, if it applies.
func (sa slotAddrs) begin(v *service) {
	v.StableByDefault = sa.rules >= levels.V0_4 && sa.suitsStable(v) && len(sa.behind()) == 0
}

// prepare checks a service's next spec, and takes the addresses that it chooses. u undoes that.
func (sa slotAddrs) prepare(v *service, next spec.ServiceSpec, u *undo) error {
	if n := unwired(next.Networks); n != "" && next.AsksStableAddresses() {
		return failf(ErrInvalid, "service %s: replicas have no addresses of their own on network %s: "+
			"use another network, or do without stable addresses", next.Name, n)
	}
	if next.AsksStableAddresses() && !v.Stable {
		if behind := sa.behind(); len(behind) > 0 {
			return failf(ErrLevel, "service %s: stable addresses need feature level %d on all nodes: upgrade Shoal on %s",
				next.Name, levels.V0_4, spec.Few(behind))
		}
	}
	had := v.SlotAddrs
	u.add(func() { v.SlotAddrs = had })
	chosen := map[string][]netip.Addr{}
	for _, a := range next.Networks {
		chosen[a.Network] = a.ReplicaAddrs
	}
	sa.drop(v, u, func(k spec.SlotAddrs) bool {
		want := chosen[k.Network]
		if k.Slot == anySlot {
			return len(want) == 0 || !subset(want, k.Addrs)
		}
		return len(want) > 0
	})
	for _, a := range next.Networks {
		if _, has := v.findSlotAddrs(anySlot, a.Network); !has && len(a.ReplicaAddrs) > 0 {
			if err := sa.choose(v, a, u); err != nil {
				return fmt.Errorf("service %s: chosen address: %w", next.Name, err)
			}
		}
	}
	return nil
}

// choose takes the addresses that an attachment chooses, also from the service's own tasks. A replica that has them
// keeps its address of the other family.
func (sa slotAddrs) choose(v *service, a spec.NetworkAttachment, u *undo) error {
	want := slices.Clone(a.ReplicaAddrs)
	for _, t := range v.users(anySlot, a.ReplicaAddrs) {
		for _, at := range t.Attachments {
			for _, x := range at.Addrs {
				sameFamily := func(o netip.Addr) bool { return o.Is4() == x.Is4() }
				if at.Network == a.Network && !slices.ContainsFunc(want, sameFamily) {
					want = append(want, x)
				}
				if at.Network == a.Network && slices.Contains(want, x) {
					sa.letGo(a.Network, x, t.holder(), u)
				}
			}
		}
	}
	addrs, err := sa.networks[a.Network].allocate(want, v.slotHolder(anySlot), u)
	if err == nil {
		v.keep(spec.SlotAddrs{Slot: anySlot, Network: a.Network, Addrs: addrs})
	}
	return err
}

func (v *service) keep(k spec.SlotAddrs) {
	i, _ := v.findSlotAddrs(k.Slot, k.Network)
	v.SlotAddrs = slices.Concat(v.SlotAddrs[:i], []spec.SlotAddrs{k}, v.SlotAddrs[i:])
}

// letGo frees an address.
func (sa slotAddrs) letGo(network string, a netip.Addr, holder string, u *undo) {
	sa.env.release(network, []netip.Addr{a}, holder)
	u.add(func() { _ = sa.env.retake(network, []netip.Addr{a}, holder) }) // it was free since
}

// pass gives an address to another holder.
func (sa slotAddrs) pass(network string, a netip.Addr, from, to string, u *undo) {
	sa.letGo(network, a, from, u)
	_ = sa.env.retake(network, []netip.Addr{a}, to) // it has just become free
	u.add(func() { sa.env.release(network, []netip.Addr{a}, to) })
}

// drop has slots give up the addresses that over selects.
func (sa slotAddrs) drop(v *service, u *undo, over func(spec.SlotAddrs) bool) {
	if !slices.ContainsFunc(v.SlotAddrs, over) {
		return
	}
	var left []spec.SlotAddrs
	for _, k := range v.SlotAddrs {
		if !over(k) {
			left = append(left, k)
			continue
		}
		for _, a := range k.Addrs {
			if users := v.users(k.Slot, []netip.Addr{a}); len(users) > 0 {
				sa.pass(k.Network, a, v.slotHolder(k.Slot), users[0].holder(), u)
				continue
			}
			sa.letGo(k.Network, a, v.slotHolder(k.Slot), u)
			w := sa.networks[k.Network]
			was := w.resting
			u.add(func() { w.resting = was })
			w.rest([]netip.Addr{a}, 1) // any node that is down may know it
		}
	}
	v.SlotAddrs = left
}

// follow brings the slots' addresses in line with a spec that the service has got. It reports whether a replica has to
// be replaced, because it lacks its slot's address.
func (sa slotAddrs) follow(v *service) (replace bool) {
	v.StableByDefault = v.StableByDefault || sa.onLAN(v) && len(sa.behind()) == 0
	v.Stable = !v.removed &&
		(v.Spec.AsksStableAddresses() || v.Spec.StableAddresses == "" && v.StableByDefault && sa.suitsStable(v))
	sa.park(v, func(spec.SlotAddrs) bool { return v.removed && v.hasSlotVolumes() })
	sa.drop(v, new(undo), func(k spec.SlotAddrs) bool { return !v.Stable || !v.On(k.Network) })
	if !v.Stable {
		return false
	}
	sa.tidy(v)
	sa.unparkNext(v)
	// Of a slot's tasks, the one that is to stay comes first.
	worth := func(t *task) int {
		return slices.Index([]bool{t.Live() && t.rev == v.rev, t.Live(), t.Desired == spec.DesiredRunning, true}, true)
	}
	tasks := slices.Clone(v.tasks)
	slices.SortStableFunc(tasks, func(a, b *task) int { return cmp.Or(worth(a)-worth(b), cmp.Compare(b.seq, a.seq)) })
	for _, t := range tasks {
		if !t.holds() || !v.hasSlot(t.Slot) || t.Desired == spec.DesiredRemove {
			continue
		}
		sa.adopt(v, t)
		stays := t.rev == v.rev && t.Desired == spec.DesiredRunning // also a lost one, which may be taken back
		replace = replace || stays && slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool {
			return a.Leaving == 0 && !subset(v.keptFor(t.Slot, a.Network), a.Addrs)
		})
	}
	return replace
}

func (v *service) hasSlot(slot int) bool {
	return slices.ContainsFunc(v.slot(slot), func(t *task) bool { return t.Desired == spec.DesiredRunning })
}

// emptySlots returns the slots that have addresses and no task, because a user has stopped it.
func (v *service) emptySlots() (out []int) {
	for _, k := range v.SlotAddrs {
		if k.Slot != anySlot && !v.hasSlot(k.Slot) {
			out = append(out, k.Slot)
		}
	}
	return slices.Compact(out)
}

// tidy parks the addresses of empty slots that won't be filled again.
func (sa slotAddrs) tidy(v *service) {
	empty := v.emptySlots()
	empty = empty[min(len(empty), max(0, v.Spec.Replicas-v.active())):]
	sa.park(v, func(k spec.SlotAddrs) bool { return slices.Contains(empty, k.Slot) })
}

// removeSlot parks the addresses of a slot that is gone.
func (sa slotAddrs) removeSlot(v *service, slot int) {
	sa.park(v, func(k spec.SlotAddrs) bool { return k.Slot == slot })
}

// adopt has a task's slot keep the task's addresses, on the networks where it has none yet.
func (sa slotAddrs) adopt(v *service, t *task) {
	for _, a := range t.Attachments {
		if a.Leaving == 0 && len(a.Addrs) > 0 && v.On(a.Network) && v.keptFor(t.Slot, a.Network) == nil {
			for _, x := range a.Addrs {
				sa.pass(a.Network, x, t.holder(), v.slotHolder(t.Slot), new(undo))
			}
			v.keep(spec.SlotAddrs{Slot: t.Slot, Network: a.Network, Addrs: slices.Clone(a.Addrs)})
		}
	}
	noteUsed(sa.networks, v, t)
}

// busy reports whether a task that may run has one of a slot's addresses.
func (sa slotAddrs) busy(v *service, slot int) bool {
	return v.Stable && slices.ContainsFunc(v.Spec.Networks, func(a spec.NetworkAttachment) bool {
		return slices.ContainsFunc(v.users(slot, v.keptFor(slot, a.Network)), sa.env.mayRun)
	})
}

// lend returns the addresses of a task's slot on a network, or none if the task has to get its own. A task that has a
// node already takes them from no other. v may be nil.
func (sa slotAddrs) lend(v *service, t *task, network string) []netip.Addr {
	kept := v.keptFor(t.Slot, network)
	if len(kept) == 0 || t.Node != "" && len(v.users(t.Slot, kept)) > 0 {
		return nil
	}
	return slices.Clone(kept)
}

// assigned takes the addresses of a task that has got its node from the lost tasks that had them. v may be nil.
func (sa slotAddrs) assigned(v *service, t *task) {
	if v == nil || !v.Stable {
		return
	}
	sa.adopt(v, t)
	for i, a := range t.Attachments {
		t.Attachments[i].Tenure = sa.env.Index()
		for _, old := range v.users(t.Slot, a.Addrs) {
			if old != t {
				sa.evict(v, old, a.Network)
			}
		}
	}
}

// evict takes a lost task off a network. Its node removes the interface as soon as it hears of that.
func (sa slotAddrs) evict(v *service, t *task, network string) {
	t.Attachments = slices.DeleteFunc(slices.Clone(t.Attachments), func(a spec.Attachment) bool {
		if a.Network == network {
			sa.env.release(network, v.unkept(t, a), t.holder())
		}
		return a.Network == network
	})
	sa.env.touchTask(t)
	sa.env.end(t, spec.DesiredShutdown)
}

// restore takes the addresses of a service from a snapshot.
func (sa slotAddrs) restore(v *service) error {
	for i, k := range v.SlotAddrs {
		if at, _ := v.findSlotAddrs(k.Slot, k.Network); at != i {
			return fmt.Errorf("service %s: the addresses of slot %d are duplicated or out of order", v.Spec.Name, k.Slot)
		}
		if err := sa.env.retake(k.Network, k.Addrs, v.slotHolder(k.Slot)); err != nil {
			return err
		}
	}
	return nil
}

// lacksMAC reports whether a replica has another MAC address than its service chooses.
func (v *service) lacksMAC() bool {
	return slices.ContainsFunc(v.tasks, func(t *task) bool {
		return t.holds() && t.rev == v.rev && t.Desired == spec.DesiredRunning && slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool {
			return slices.ContainsFunc(v.Spec.Networks, func(want spec.NetworkAttachment) bool { return want.Network == a.Network && want.MAC != a.MAC })
		})
	})
}
