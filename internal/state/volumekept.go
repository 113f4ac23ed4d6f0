package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/shoalnet/shoal/spec"
)

// A volume without a name, like one for a VOLUME of the image, is made for one task. If no other replica can stand in for
// that task, the node keeps the volume, and reports its name. The slot's next tasks inherit it, and the ledger follows it
// like any other.

// keptVolume is a volume that the tasks of a slot inherit.
type keptVolume struct {
	Slot   int    `json:"slot,omitempty" level:"30"`
	Path   string `json:"path,omitempty" level:"30"`
	Volume string `json:"volume,omitempty" level:"30"`
	Task   uint64 `json:"task,omitempty" level:"30"`  // the number of the last task whose node has told of the slot
	Image  string `json:"image,omitempty" level:"30"` // of the last task that had it
	// Idle is set if a later image has no volume there. A rollback to Image gets the volume again.
	Idle bool `json:"idle,omitempty" level:"30"`
}

// keptRange returns the positions of a slot's entries in Kept.
func (st *storage) keptRange(slot int) (from, to int) {
	find := func(slot int) int {
		return sort.Search(len(st.Kept), func(i int) bool { return st.Kept[i].Slot >= slot })
	}
	return find(slot), find(slot + 1)
}

// inherits reports whether tasks of the service's present template get a volume.
func (v *service) inherits(k keptVolume) bool {
	replaced := slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool {
		return m.At(k.Path) && !m.Unnamed()
	})
	return !replaced && (!k.Idle || k.Image == v.Spec.Task.Image)
}

// inheritance returns the volumes that the next task of a slot inherits.
func (v *service) inheritance(slot int) (out []spec.Storage) {
	if v.storage == nil {
		return nil
	}
	from, to := v.storage.keptRange(slot)
	for _, k := range v.storage.Kept[from:to] {
		if v.inherits(k) {
			out = append(out, spec.Storage{Path: k.Path, Volume: k.Volume})
		}
	}
	return out
}

func (v *service) keepsAny() bool { return slices.ContainsFunc(v.storage.Kept, v.inherits) }

// isKept reports whether a slot has inherited a volume.
func (v *service) isKept(slot int, volume string) bool {
	return slices.ContainsFunc(v.inheritance(slot), func(k spec.Storage) bool { return k.Volume == volume })
}

// keptBy returns the volumes without names that a task has, and that outlast it.
func (v *service) keptBy(t *task) (names []string) {
	from, to := v.storage.keptRange(t.Slot)
	for _, k := range v.storage.Kept[from:to] {
		if k.Task == t.seq && !k.Idle {
			names = append(names, k.Volume)
		}
	}
	if from < to && v.storage.Kept[from].Task == t.seq {
		return names
	}
	for _, k := range t.Inherited {
		names = append(names, k.Volume)
	}
	return names
}

// keptAfter returns the service's kept volumes after a node has told what a task has. A later task's word goes first.
func (v *service) keptAfter(t *task, found []spec.Storage) []keptVolume {
	all := v.storage.Kept
	from, to := v.storage.keptRange(t.Slot)
	if !t.KeepsVolumes || from < to && all[from].Task > t.seq {
		return all
	}
	byPath := map[string]keptVolume{}
	for _, k := range all[from:to] {
		k.Task, k.Idle = t.seq, true
		byPath[k.Path] = k
	}
	for _, f := range found {
		// A node can't give the next tasks any other volume.
		if at := (spec.Mount{Target: f.Path}); f.Volume == at.VolumeName(t.ID) || slices.Contains(t.Inherited, f) {
			byPath[at.Path()] = keptVolume{Slot: t.Slot, Path: at.Path(), Volume: f.Volume, Task: t.seq, Image: t.Spec.Image}
		}
	}
	own := slices.SortedFunc(maps.Values(byPath), func(a, b keptVolume) int { return cmp.Compare(a.Path, b.Path) })
	if slices.Equal(own, all[from:to]) {
		return all
	}
	return slices.Concat(all[:from], own[:min(len(own), spec.MaxStorage)], all[to:])
}

// keepsVolumesOf reports whether no other replica stands in for that of a slot. Jobs begin anew each time.
func (v *service) keepsVolumesOf(t *task) bool {
	stateless := v.storage == nil || v.Spec.Job() || t.Spec.Image == ""
	if stateless || v.InCanary(t.ID) {
		return false
	}
	alone := v.Spec.Replicas == 1 && v.active() <= 1
	if alone || v.Spec.Global() {
		return true
	}
	return len(v.inheritance(t.Slot)) > 0 || v.hasSlotData()
}

// bequeath gives a task that gets its node the volumes of its slot.
func (v *service) bequeath(t *task) {
	if v != nil && v.keepsVolumesOf(t) {
		t.KeepsVolumes, t.Inherited = true, v.inheritance(t.Slot)
	}
}

// followStorage brings a service's storage in line with its spec and its slots.
func (s *State) followStorage(v *service) {
	v.followSlots()
	s.markKeepers(v)
}

// followSlots is the part of followStorage that changes no task.
func (v *service) followSlots() {
	if v.storage == nil {
		return
	}
	v.storage.Several = v.storage.Several || v.Spec.Replicas > 1
	if kept := v.storage.Kept; len(kept) > 0 && v.active() == 0 && v.hasOneKeeper() {
		for i := range kept { // the next replica gets the first slot
			kept[i].Slot = 1
		}
	}
	v.KeepsVolumes = v.keepsAny()
}

// markKeepers tells the running tasks that nobody stands in for any more to keep their volumes.
func (s *State) markKeepers(v *service) {
	for _, t := range v.tasks {
		wanted := t.holds() && t.Desired == spec.DesiredRunning
		unmarked := wanted && !t.KeepsVolumes
		if unmarked && len(v.inheritance(t.Slot)) == 0 && v.keepsVolumesOf(t) {
			t.KeepsVolumes = true
			s.touchTask(t)
		}
	}
}

// hasOneKeeper reports whether the kept volumes are those of a single replica, whichever slot that has had.
func (v *service) hasOneKeeper() bool {
	kept := v.storage.Kept
	return !v.Spec.Global() && !v.hasSlotData() && kept[0].Slot == kept[len(kept)-1].Slot
}

// keptVolumes returns the volumes without names that services, or their rollbacks, return to.
func (s *State) keptVolumes() (all []keptVolume) {
	for _, v := range s.services {
		if !v.removed {
			all = append(all, v.storage.snapshot().Kept...)
		}
	}
	for _, h := range s.histories.byStack {
		for _, st := range h.Storage {
			all = append(all, st.Kept...)
		}
	}
	return all
}

// keptWarnings names the volumes whose data a change takes from a service's replicas, by mounting something else there.
func keptWarnings(had []spec.Storage, now *spec.Service) (out []string) {
	for _, k := range had {
		if slices.ContainsFunc(now.Spec.Task.Mounts, func(m spec.Mount) bool { return m.At(k.Path) && m.Source != "" }) {
			out = append(out, fmt.Sprintf("what %s has written to %s stays in volume %s, and a rollback returns to it",
				now.Spec.Name, k.Path, k.Volume))
		}
	}
	return out
}
