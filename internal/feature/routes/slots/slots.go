// Package slots is the proxy's way to single replicas. The proxy runs in the node's own network namespace, which
// has no routes to tasks, and has no privileges to enter another.
//
// So each port of each replica gets a slot: a port at the network's end of the egress link.
//
//	proxy ──► node's namespace              network's namespace
//	          source := reserved.ProxyAddr  from ProxyAddr to a slot:    ──► replica, here or on another node
//	          if the socket is the proxy's  destination := replica, port
//
// Other programs of the node keep their own source address, so the slots refuse them. From there on a connection is
// like one that has entered by a published port (package ingress): replies return by this node, the network's rules
// see it, and an encrypted network encrypts it.
//
// This package has the state and its diff. Package nft below it has the kernel's tables.
package slots

import (
	"cmp"
	"hash/crc32"
	"maps"
	"net/netip"
	"slices"
)

// Place identifies a table. Each has one IP version.
type Place struct {
	Netns string // empty: the node's own
	V6    bool
}

// Table is a table as it should be, or as the kernel has it. One in the node's own namespace has no slots.
type Table struct {
	Slots map[uint16]netip.AddrPort
	Fault string // observed only: what is wrong with its rules
}

// State has all tables of a node. It never changes once it is made.
type State struct{ Tables map[Place]Table }

// Kernel reads and changes a node's tables.
type Kernel interface {
	// Read returns the tables in the node's own namespace and in those named. It returns the same pointer as long
	// as nothing has changed.
	Read(namespaces []string) (*State, error)
	// Apply carries out a change.
	Apply(Change) error
}

// Change is a change of one table.
type Change struct {
	Place
	Write  bool // the table is made, or its rules are repaired
	Add    map[uint16]netip.AddrPort
	Remove []uint16
	Delete bool // the table goes
}

// maxSlots leaves enough ports free that the search for one stays short.
const maxSlots = 60000

// Assign returns the tables for the replicas' ports in each place. A target keeps the slot that it has. A new one
// gets none that is in use, so a proxy that is behind never reaches another replica than it means.
func Assign(targets map[Place][]netip.AddrPort, have *State) *State {
	want := &State{Tables: map[Place]Table{}}
	for place, list := range targets {
		used := have.Tables[place].Slots
		slotOf := make(map[netip.AddrPort]uint16, len(used))
		for slot, to := range used {
			slotOf[to] = max(slot, slotOf[to])
		}
		slots, taken := make(map[uint16]netip.AddrPort, len(list)), len(used)
		for _, to := range list {
			slot := slotOf[to]
			if slot == 0 && taken >= maxSlots {
				continue
			}
			if slot == 0 {
				// Starting from a hash, a target gets the same slot again after somebody has removed the table.
				slot = uint16(crc32.ChecksumIEEE([]byte(to.String())))
				for slot == 0 || used[slot].IsValid() || slots[slot].IsValid() {
					slot++
				}
				slotOf[to] = slot
				taken++
			}
			slots[slot] = to
		}
		want.Tables[place], want.Tables[Place{V6: place.V6}] = Table{Slots: slots}, Table{}
	}
	return want
}

// Diff returns the changes that must precede the proxy's update, and those that must follow it. The node's own
// tables are made first and deleted last, so they show whether there may be others.
func Diff(want, have *State) (before, after []Change) {
	for _, place := range places(want) {
		h, exists := have.Tables[place]
		c := Change{Place: place, Write: !exists || h.Fault != "", Add: maps.Clone(want.Tables[place].Slots)}
		maps.DeleteFunc(c.Add, func(slot uint16, to netip.AddrPort) bool { return h.Slots[slot] == to })
		if c.Write || len(c.Add) > 0 {
			before = append(before, c)
		}
	}
	for _, place := range slices.Backward(places(have)) {
		w, wanted := want.Tables[place]
		c := Change{Place: place, Delete: !wanted}
		for slot := range have.Tables[place].Slots {
			if wanted && !w.Slots[slot].IsValid() {
				c.Remove = append(c.Remove, slot)
			}
		}
		if c.Delete || len(c.Remove) > 0 {
			after = append(after, c)
		}
	}
	return before, after
}

func places(s *State) []Place {
	return slices.SortedFunc(maps.Keys(s.Tables), func(a, b Place) int { return cmp.Compare(a.String(), b.String()) })
}

// String names the place for messages. Those of the node sort first.
func (p Place) String() string {
	name := "the proxy's table"
	if p.Netns != "" {
		name += " in namespace " + p.Netns
	}
	if p.V6 {
		name += " (IPv6)"
	}
	return name
}
