package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Replicas that write to one name get a copy on each of their nodes. The ledger tells the copy that the service had
// first from the extra ones, so that scaling down keeps the first, and users learn of the others.

// keeper returns the index of the slot that scaling down has to keep for its data, or -1.
func (p *planner) keeper(sv *servicePlan) int {
	v := sv.v
	if v.Spec.Replicas == 0 || v.isCanary {
		return -1
	}
	if i := slices.IndexFunc(p.slots, func(sp slotPlan) bool { return len(v.inheritance(sp.slot)) > 0 }); i >= 0 {
		return i
	}
	for _, u := range v.VolumeUses(1) {
		vol := p.s.volumes.byName[u.Name]
		if vol == nil || !u.Writes {
			continue
		}
		best, first := -1, (*volumeCopy)(nil)
		for i, sp := range p.slots {
			c := vol.copies[vol.homes[v.Spec.Name][sp.slot]]
			if c == nil || c.Mounted {
				continue
			}
			if best < 0 || older(c, first) || c == first && running(sp.best) && !running(p.slots[best].best) {
				best, first = i, c
			}
		}
		if best >= 0 {
			return best
		}
	}
	if v.OwnsFiles() { // the ledger has no source that changes with the node, and new slots get the next numbers
		return 0
	}
	return -1
}

// older reports whether a service had copy a before copy b. Copies from before levels.V0_4 have only their nodes' clocks.
func older(a, b *volumeCopy) bool {
	return a.Extra < b.Extra || a.Extra == b.Extra && a.Created != 0 && a.Created < b.Created
}

// noteExtra records whether a copy on which a replica starts is the first one of its service.
func (vs *volumes) noteExtra(v *service, own bool, vol *volume, c *volumeCopy) {
	if own {
		vs.makeFirst(v, vol, c)
		return
	}
	for _, o := range vol.copies {
		first := o.Extra == 0 && vol.hasHome(v.Spec.Name, o.Node)
		if o != c && (first || c.Empty && o.hasData()) && !vol.hasHome(v.Spec.Name, c.Node) {
			c.Extra = vs.env.Index()
			return
		}
	}
}

// surplus reports whether a task starts in a slot that is being scaled away, beside the copy that its service keeps.
func (vs *volumes) surplus(v *service, t *task, own bool, vol *volume) bool {
	if !vs.followsData() {
		return false
	}
	home := vol.home(v.Spec.Name, t.Slot, true)
	leaving := t.Desired == spec.DesiredRemove || own && v.Spec.Replicas <= 1 && v.active() > 1
	return leaving && home != "" && !vol.hasHome(v.Spec.Name, t.Node)
}

// dropHomes forgets where a slot that was scaled away had the volumes that the other replicas go on to use.
func (vs *volumes) dropHomes(v *service, slot int) {
	if v.Spec.Replicas == 0 {
		return
	}
	for _, u := range v.VolumeUses(slot) {
		vol := vs.byName[u.Name]
		if vol == nil || len(vol.homes[v.Spec.Name]) < 2 {
			continue
		}
		homes := vol.homes[v.Spec.Name]
		had := maps.Clone(homes)
		if delete(homes, slot); !vs.followsData() {
			continue
		}
		idle := func(slot int, _ string) bool { return !replica{v, slot}.active() }
		if slices.ContainsFunc(slices.Collect(maps.Keys(homes)), func(slot int) bool { return !idle(slot, "") }) {
			maps.DeleteFunc(homes, idle)
		}
		vs.leaveCopies(v, vol, had)
		if nodes := slices.Compact(slices.Sorted(maps.Values(homes))); len(nodes) == 1 {
			_, c := vs.ensure(vol.name, nodes[0], vs.env.Index())
			vs.makeFirst(v, vol, c)
			c.Used = vs.env.Index()
			vs.env.replanAll() // for its readers
		}
	}
}

// leaveCopies records the copies that were homes of a service's replicas, and are no longer anybody's.
func (vs *volumes) leaveCopies(v *service, vol *volume, had map[int]string) {
	for _, node := range slices.Compact(slices.Sorted(maps.Values(had))) {
		if c := vol.copies[node]; c != nil && c.LeftBy != v.Spec.Name && len(vs.writers(vol, node)) == 0 {
			vs.leaveCopy(v, vol, c)
		}
	}
	vs.dropOrphansOf(vol)
}

func (vs *volumes) leaveCopy(v *service, vol *volume, c *volumeCopy) {
	if !c.hasData() {
		return
	}
	c.LeftBy, c.Extra = v.Spec.Name, cmp.Or(c.Extra, vs.env.Index())
	vs.touch(c.Node)
	vs.env.event("volume", "diverge", vol.name, vol.name, "service", v.Spec.Name, "node", vs.copyNode(c),
		"message", leftText(vol.name, vs.copyNode(c)))
}

func leftText(volume, node string) string {
	return fmt.Sprintf("a former replica has left its own data in volume %s on %s", volume, node)
}
