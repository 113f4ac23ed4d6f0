package play

import (
	"net/netip"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/spec"
)

// This file checks the addresses of tasks (promise 8).

// machinesAddress is the violation of a task that has a node's address. The day ends there: on a real LAN, that node
// can't reach the others any more.
const machinesAddress = "8/machines-address"

func (t *turn) checkAddresses() {
	owners := map[string]string{}
	for name, v := range t.now.services {
		for _, task := range v.tasks {
			for _, a := range task.Attachments {
				for _, addr := range a.Addrs {
					if other := owners[addr]; other != "" {
						t.report("8/address-shared", name, nil, "%s and %s have %s", other, task.Name, addr)
					}
					owners[addr] = task.Name
				}
			}
		}
		t.checkLAN(name, v)
		if was := t.before.services[name]; v.Stable && was.GetStable() && was.Id == v.Id {
			t.checkSlots(name, was, v)
		}
		asked := v.Spec.StableAddresses
		byDefault := v.volume(1) != v.volume(2) || slices.ContainsFunc(v.Spec.Networks, func(a *shoalv1.NetworkAttachment) bool {
			return t.now.onLAN(a.Network)
		})
		if !v.outside() && v.Stable != (asked == spec.StableOn || asked == "" && byDefault) {
			t.report("8/not-stable", name, nil, "stable is %t with the setting %q", v.Stable, asked)
		}
	}
}

// checkSlots checks that slots keep their stable addresses, and that only the last slots go.
func (t *turn) checkSlots(name string, was, is service) {
	var slots []int32
	for _, k := range was.SlotAddrs {
		if k.Slot == 0 || t.now.onLAN(k.Network) && !k.Used || !slices.Equal(was.chosen(), is.chosen()) {
			continue // the spec chooses it, or the LAN hasn't been asked for it yet
		}
		slots = append(slots, k.Slot)
		for _, task := range is.tasks {
			if got := addrsOn(task, k.Network); task.Slot == k.Slot && task.Node != "" && got != nil && !slices.Equal(got, k.Addrs) {
				t.report("8/address-changed", name, nil, "%s has %s, and its slot had %s", task.Name, got, k.Addrs)
			}
		}
	}
	if was.role() == plan.Writer || is.outside() {
		return // the replica that has the data stays
	}
	stays := func(slot int32) bool {
		return slices.ContainsFunc(is.SlotAddrs, func(k *shoalv1.SlotAddrs) bool { return k.Slot == slot })
	}
	for _, slot := range slots {
		if !stays(slot) && slices.ContainsFunc(slots, func(later int32) bool { return later > slot && stays(later) }) {
			t.report("8/slot-lost", name, facts{"scaled-down": is.replicas() < was.replicas(), "no-slot-volumes": is.role() != plan.Member},
				"slot %d has lost its addresses, and a later one stays", slot)
			return
		}
	}
}

// checkLAN checks that a service has no address of a machine, and that the LAN has those of its replicas.
func (t *turn) checkLAN(name string, v service) {
	if owner := t.now.chosenOwner(v); owner != "" {
		t.report(machinesAddress, name, facts{"chosen": true}, "it was allowed to choose the address of %s", owner)
		return
	}
	for _, p := range v.healthy() {
		for _, a := range v.task(p).GetAttachments() {
			if !t.now.onLAN(a.Network) {
				continue
			}
			addr := netip.MustParseAddr(a.Addrs[0])
			if owner := t.now.machineAt(addr); owner != "" {
				t.report(machinesAddress, name, facts{"owner-off": owner == t.off || t.action == "powercut"}, "%s has %s, the address of %s", p, addr, owner)
			}
			if has, known := t.now.lan[p.node]; known && !slices.Contains(has, addr) {
				t.report("8/not-on-lan", name, nil, "%s lacks %s: its node's tasks have %s", p, addr, has)
			}
		}
	}
}

// machineAt returns the node of the cluster or the floating address that has an IP address, or "".
func (s *state) machineAt(addr netip.Addr) string {
	for name, n := range s.nodes {
		if n.Addr == addr.String() {
			return name
		}
	}
	for name, a := range s.addresses {
		if slices.Contains(a.Addrs, addr.String()) {
			return name
		}
	}
	return ""
}

// chosenOwner returns the machine whose address a service has chosen, or "".
func (s *state) chosenOwner(v service) string {
	for _, addr := range v.chosen() {
		if owner := s.machineAt(netip.MustParseAddr(addr)); owner != "" {
			return owner
		}
	}
	return ""
}

// givenOut reports whether a slot or a task has an address.
func (s *state) givenOut(addr netip.Addr) bool {
	return s.anyService(func(v service) bool {
		return slices.ContainsFunc(v.SlotAddrs, func(k *shoalv1.SlotAddrs) bool {
			return (k.Used || k.Slot == 0) && slices.Contains(k.Addrs, addr.String())
		}) || slices.ContainsFunc(v.healthy(), func(p program) bool {
			return slices.ContainsFunc(v.task(p).GetAttachments(), func(a *shoalv1.Attachment) bool { return slices.Contains(a.Addrs, addr.String()) })
		})
	})
}

// chosen returns the addresses of --ip.
func (v service) chosen() (addrs []string) {
	for _, a := range v.GetSpec().GetNetworks() {
		addrs = append(addrs, a.ReplicaAddrs...)
	}
	return addrs
}

// task returns the task of a program, or nil.
func (v service) task(p program) *shoalv1.Task {
	if i := slices.IndexFunc(v.tasks, func(task *shoalv1.Task) bool { return task.Id == p.task }); i >= 0 {
		return v.tasks[i]
	}
	return nil
}

func addrsOn(task *shoalv1.Task, network string) []string {
	for _, a := range task.GetAttachments() {
		if a.Network == network {
			return a.Addrs
		}
	}
	return nil
}
