package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// ledger records which nodes have which named volumes, and which copy each replica writes to.
type ledger struct {
	byName    map[string]*volume
	moves     []*spec.VolumeMove // oldest first
	recovered int64              // when the managers were last recovered, in Unix milliseconds
	standbys  []*spec.Standby    // oldest first

	// Indices; not part of a snapshot.
	byNode   map[string]map[string]*volume // by node ID, then name
	changed  map[string]uint64             // by node ID: index of the last change to its copies or moves
	restored uint64                        // index of the snapshot, which stands for earlier changes
}

// volume is all that has one name.
type volume struct {
	name   string
	copies map[string]*volumeCopy // by node ID
	// homes has the ID of the node on whose copy a replica ran last, by the service's name and the slot. A service
	// that is removed and created again finds its homes.
	homes map[string]map[int]string
}

// volumeCopy is a volume on one node.
type volumeCopy struct {
	Node    string `json:"node,omitempty" level:"8"` // ID
	Empty   bool   `json:"empty,omitempty" level:"8"`
	Mounted bool   `json:"mounted,omitempty" level:"8"` // it has options, so its files are on another file system
	// Created is when its node made it, in Unix milliseconds; 0: not known.
	Created int64 `json:"created,omitempty" level:"8"`
	// Used is the index at which a replica last started to write to it; 0: none has.
	Used uint64 `json:"used,omitempty" level:"8"`
	// LeftBy names the service of a replica that went from this copy to another one, without the data.
	LeftBy string `json:"left_by,omitempty" level:"8"`
	// Removed is the name of its node, if that was removed from the cluster. A replica still waits for it.
	Removed string `json:"removed,omitempty" level:"8"`
	Version uint64 `json:"version,omitempty" level:"8"`
	// Stack is the one that its labels name.
	Stack string `json:"stack,omitempty" level:"12"`
	// Lost is set while its node no longer has its data.
	Lost bool `json:"lost,omitempty" level:"14"`
	// Extra is the index at which a service got it beside the copy that it had first; 0: it is the first.
	Extra uint64 `json:"extra,omitempty" level:"14"`
	// Second is set if it began empty beside a copy that stays another service's.
	Second bool `json:"second,omitempty" level:"22"`
	// Imported is the index at which a user imported it, while it can take over from another copy.
	Imported uint64 `json:"imported,omitempty" level:"22"`
	// Stays is set if its node was drained before the upgrade to 1.2, and nobody has repeated that drain.
	Stays bool `json:"stays,omitempty" level:"30"`
}

func newLedger() ledger {
	return ledger{byName: map[string]*volume{}, byNode: map[string]map[string]*volume{}, changed: map[string]uint64{}}
}

// copyOn returns a node's copy of a volume, or nil.
func (l *ledger) copyOn(name, node string) *volumeCopy {
	if v := l.byName[name]; v != nil {
		return v.copies[node]
	}
	return nil
}

// ensure returns a node's copy of a volume, and marks it as changed. A new copy is empty.
func (l *ledger) ensure(name, node string, index uint64) (*volume, *volumeCopy) {
	v := l.byName[name]
	if v == nil {
		v = &volume{name: name, copies: map[string]*volumeCopy{}, homes: map[string]map[int]string{}}
		l.byName[name] = v
	}
	c := v.copies[node]
	if c == nil {
		c = &volumeCopy{Node: node, Empty: true}
		v.copies[node] = c
		if l.byNode[node] == nil {
			l.byNode[node] = map[string]*volume{}
		}
		l.byNode[node][name] = v
	}
	c.Version, l.changed[node] = index, index
	return v, c
}

// drop forgets a node's copy of a volume, and the homes on it.
func (l *ledger) drop(v *volume, node string) {
	v.rehome(node, "", func(string) bool { return true })
	delete(v.copies, node)
	if delete(l.byNode[node], v.name); len(l.byNode[node]) == 0 {
		delete(l.byNode, node)
	}
	if v.promoteSecond(); len(v.copies) == 0 {
		delete(l.byName, v.name)
	}
}

// transfer notes that the data of one node's copy is on another node now, and its homes with it.
func (l *ledger) transfer(name, from, to string, index uint64) {
	v, c := l.ensure(name, to, index)
	c.Empty, c.Used, c.LeftBy, c.Created, c.Lost, c.Extra = false, index, "", 0, false, 0
	if old := v.copies[from]; old != nil {
		c.Extra, c.Second = old.Extra, old.Second
	}
	v.rehome(from, to, func(string) bool { return true })
	l.drop(v, from)
	l.redirectStandbys(name, from, to, index)
}

// rehome gives the replicas of some services that have their home on one node another one, or none.
func (v *volume) rehome(from, to string, of func(service string) bool) {
	for service, slots := range v.homes {
		if !of(service) {
			continue
		}
		for slot, node := range slots {
			if node == from && to != "" {
				slots[slot] = to
			} else if node == from {
				delete(slots, slot)
			}
		}
		if len(slots) == 0 {
			delete(v.homes, service)
		}
	}
}

func (v *volume) setHome(service string, slot int, node string) {
	if v.homes[service] == nil {
		v.homes[service] = map[int]string{}
	}
	v.homes[service][slot] = node
}

// home returns the ID of the node with a replica's data, or "". The replica that owns the volume gets the data of
// its service's other slots, too: the only replica of a service isn't always in the same slot. Of several copies,
// it gets the one that the service had first.
func (v *volume) home(service string, slot int, own bool) string {
	slots := v.homes[service]
	if node := slots[slot]; !own || len(slots) == 0 || node != "" && v.copies[node].Extra == 0 {
		return node
	}
	return slices.MaxFunc(slices.Collect(maps.Values(slots)), func(a, b string) int {
		x, y := v.copies[a], v.copies[b]
		return cmp.Or(cmp.Compare(y.Extra, x.Extra), cmp.Compare(x.Used, y.Used), cmp.Compare(a, b))
	})
}

// isHome reports whether a replica of any service, also of a removed one, has its home on a node.
func (v *volume) isHome(node string) bool {
	for service := range v.homes {
		if v.hasHome(service, node) {
			return true
		}
	}
	return false
}

// hasHome reports whether a replica of the service has its home on a node.
func (v *volume) hasHome(service, node string) bool {
	for _, n := range v.homes[service] {
		if n == node {
			return true
		}
	}
	return false
}

// ranked returns the copies on nodes of the cluster: first those that were written to last, and empty ones last.
func (v *volume) ranked() []*volumeCopy {
	if v == nil {
		return nil
	}
	out := slices.DeleteFunc(slices.Collect(maps.Values(v.copies)), func(c *volumeCopy) bool { return c.Removed != "" })
	slices.SortFunc(out, func(a, b *volumeCopy) int {
		return cmp.Or(cmp.Compare(b.rank(), a.rank()), cmp.Compare(a.Node, b.Node))
	})
	return out
}

// newest returns the first of the ranked copies, and all that rank as high.
func (v *volume) newest() []*volumeCopy {
	all := v.ranked()
	if i := slices.IndexFunc(all, func(c *volumeCopy) bool { return c.rank() < all[0].rank() }); i >= 0 {
		return all[:i]
	}
	return all
}

func (c *volumeCopy) rank() uint64 {
	if c.Empty && !c.Mounted {
		return 0
	}
	if c.Second {
		return 1
	}
	if c.Extra != 0 {
		return 2
	}
	return c.Used + 2
}

// hasData reports whether the copy has files that only its node has.
func (c *volumeCopy) hasData() bool { return !c.Empty && !c.Mounted }

type volumeSnapshot struct {
	Name   string         `json:"name,omitempty" level:"8"`
	Copies []volumeCopy   `json:"copies,omitempty" level:"8"`
	Homes  []homeSnapshot `json:"homes,omitempty" level:"8"`
}

type homeSnapshot struct {
	Service string `json:"service,omitempty" level:"8"`
	Slot    int    `json:"slot,omitempty" level:"8"`
	Node    string `json:"node,omitempty" level:"8"`
}

func (l *ledger) snapshot() (volumes []volumeSnapshot, moves []spec.VolumeMove) {
	for _, name := range slices.Sorted(maps.Keys(l.byName)) {
		v, out := l.byName[name], volumeSnapshot{Name: name}
		for _, node := range slices.Sorted(maps.Keys(v.copies)) {
			out.Copies = append(out.Copies, *v.copies[node])
		}
		for _, service := range slices.Sorted(maps.Keys(v.homes)) {
			for _, slot := range slices.Sorted(maps.Keys(v.homes[service])) {
				out.Homes = append(out.Homes, homeSnapshot{service, slot, v.homes[service][slot]})
			}
		}
		volumes = append(volumes, out)
	}
	for _, m := range l.moves {
		moves = append(moves, *m)
	}
	return volumes, moves
}

func (l *ledger) restore(volumes []volumeSnapshot, moves []spec.VolumeMove, index uint64) error {
	l.restored = index
	for _, in := range volumes {
		for _, c := range in.Copies {
			_, to := l.ensure(in.Name, c.Node, index)
			*to = c
		}
		for _, h := range in.Homes {
			if l.copyOn(in.Name, h.Node) == nil {
				return fmt.Errorf("service %s writes to volume %s on node %s, which doesn't have it", h.Service, in.Name, h.Node)
			}
			l.byName[in.Name].setHome(h.Service, h.Slot, h.Node)
		}
	}
	for _, m := range moves {
		if len(m.Volumes) == 0 {
			return fmt.Errorf("move %s has no volumes", m.ID)
		}
		l.moves = append(l.moves, &m)
	}
	return nil
}
