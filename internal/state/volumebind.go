package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// The name of a volume never leads to an empty copy while another node has the data. This file binds a replica to that
// node, whoever has written the data.

// dataOf returns where the replica of a slot finds a volume or a directory.
func (vs *volumes) dataOf(v *service, slot int, u spec.VolumeUse) data {
	d, vol := vs.copiesFor(v, slot, u), vs.byName[u.Name]
	if v.storage == nil || vol == nil {
		return d
	}
	home := vol.copies[vol.home(v.Spec.Name, slot, u.Own)]
	if mounted := vol.mounted(home); len(mounted) > 0 {
		return mountedData(vol.name, v.kindOf(slot, u.Name), home, mounted)
	}
	switch {
	case !u.Writes:
		d = vs.readData(vol, d)
	case v.Spec.Job() && vs.ownedCopy(v, vol) != nil:
		c := vs.ownedCopy(v, vol)
		return data{volume: u.Name, copies: []*volumeCopy{c}, mine: c == home, binds: true}
	case home != nil:
		d.binds = d.binds && !vs.leavesKept(v, slot, vol, home)
		return d
	case u.Own:
		d = vs.firstData(v, slot, vol, d)
	}
	writer := u.Writes && !v.Spec.Job()
	if writer && spec.IsDirectory(u.Name) && len(d.copies) > 0 {
		// A writer whose placement rules out that node means the directory of another one.
		d.binds = d.binds && vs.env.hostsAll(v, d.copies[0].Node)
	}
	return d
}

// mounted returns the copies that are other file systems, unless a replica has its data in a plain copy.
func (v *volume) mounted(home *volumeCopy) []*volumeCopy {
	if home != nil && !home.Mounted {
		return nil
	}
	return slices.DeleteFunc(v.ranked(), func(c *volumeCopy) bool { return !c.Mounted })
}

// mountedData returns the data of a volume that users have created with options. Other nodes would create a plain one.
func mountedData(volume, kind string, home *volumeCopy, mounted []*volumeCopy) data {
	if kind == spec.StorageLocal && home != nil {
		return data{volume: volume, copies: []*volumeCopy{home}, mine: true, binds: true}
	}
	return data{volume: volume, copies: mounted, binds: kind != spec.StoragePlugin && kind != spec.StorageNone}
}

// ownedCopy returns the copy of a volume that another service than v writes to, or nil.
func (vs *volumes) ownedCopy(v *service, vol *volume) *volumeCopy {
	if c := vs.written(vol); c != nil && len(vs.owners(vol, c, v)) > 0 {
		return c
	}
	return nil
}

// readData returns the data of a reader. Without a single writer, any copy with files will do.
func (vs *volumes) readData(vol *volume, d data) data {
	if !d.reads && !spec.IsDirectory(vol.name) {
		filled := slices.DeleteFunc(vol.ranked(), func(c *volumeCopy) bool { return !c.hasData() })
		if len(filled) > 0 {
			return data{volume: vol.name, copies: filled, reads: true, unwritten: true, binds: true}
		}
	}
	d.binds = d.reads
	return d
}

// firstData returns the data of a writer that has never run on a volume.
func (vs *volumes) firstData(v *service, slot int, vol *volume, d data) data {
	if c := vs.written(vol); c != nil && !slices.Contains(d.copies, c) && !d.binds {
		d.copies = []*volumeCopy{c}
	}
	if len(d.copies) > 0 && d.copies[0].hasData() {
		d.binds = !spec.IsDirectory(vol.name) || vs.written(vol) != nil
		return d
	}
	for _, node := range slices.Sorted(maps.Keys(vol.copies)) {
		if slices.ContainsFunc(vs.holders(node, vol.name), func(t *task) bool { return vs.aboutToOwn(t, vol.name, v, slot) }) {
			return data{volume: vol.name, copies: []*volumeCopy{vol.copies[node]}, binds: true}
		}
	}
	return d
}

// aboutToOwn reports whether a task of another replica than a slot's is going to have its own data in a volume.
func (vs *volumes) aboutToOwn(t *task, volume string, v *service, slot int) bool {
	if !t.Live() || t.Service == v.ID && t.Slot == slot {
		return false
	}
	u := vs.env.serviceOf(t).use(t.Slot, volume)
	return u.Writes && u.Own
}

// leavesKept reports whether a replica starts without an inherited volume, because that is on a node that is gone. Many
// images have a VOLUME for files that nobody would wait for.
func (vs *volumes) leavesKept(v *service, slot int, vol *volume, home *volumeCopy) bool {
	n := vs.env.nodeWithID(home.Node)
	gone := n == nil || n.Status == spec.NodeDown
	return gone && v.Spec.OnMissingVolume == "" && v.isKept(slot, vol.name)
}

// awaitsFirst returns why a slot's task waits for another one that is the first to get a volume or directory. That task
// decides where the data will be, and its node tells whether all nodes share a directory.
func (p *planner) awaitsFirst(v *service, slot int) spec.Cause {
	if v.storage == nil || !v.waitsForData() {
		return spec.Cause{}
	}
	for _, u := range v.VolumeUses(slot) {
		if !u.Writes || !u.Own {
			continue
		}
		_, claimed := p.claims[u.Name]
		if claimed && !p.s.volumes.dataOf(v, slot, u).binds || p.unexamined(v, slot, u.Name) {
			return cause.Progressf("waits for the first task with %s", spec.DataName(u.Name))
		}
	}
	return spec.Cause{}
}

// unexamined reports whether a node is about to tell the kind of a directory that a slot shares with others.
func (p *planner) unexamined(v *service, slot int, name string) bool {
	if v.Spec.Replicas < 2 || !spec.IsDirectory(name) || v.kindOf(slot, name) != "" {
		return false
	}
	if _, claimed := p.claims[name]; claimed {
		return true
	}
	return slices.ContainsFunc(v.tasks, func(t *task) bool {
		preparing := t.Slot != slot && t.Live() && !t.volumes.Opened
		return preparing && t.mounts(name) && p.s.nodes[t.Node].Level >= levels.V1_2
	})
}

// companions returns the volumes of a node with the own data of the replicas that need another volume there, also while
// these don't run. A backup job would otherwise find its archive on one node, and what it saves on another.
func (vs *volumes) companions(volume, node string) (names []string) {
	for name, vol := range vs.byNode[node] {
		if spec.IsDirectory(name) {
			continue
		}
		for service, slots := range vol.homes {
			v := vs.env.serviceNamed(service)
			if v == nil || v.storage == nil {
				continue
			}
			for slot := range slots {
				if v.use(slot, volume).Name != "" && vs.needsAll(v, slot, node, volume, name) {
					names = append(names, name)
				}
			}
		}
	}
	slices.Sort(names)
	return names
}

// needsAll reports whether a slot's replica is bound to a node's copies of some volumes.
func (vs *volumes) needsAll(v *service, slot int, node string, names ...string) bool {
	bound := vs.boundTo(v, slot)
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(bound, func(d data) bool { return d.volume == name && len(d.copies) == 1 && d.on(node) })
	})
}

// boundTo returns the data that keeps a slot's next task on certain nodes.
func (vs *volumes) boundTo(v *service, slot int) []data {
	if !v.waitsForData() {
		return nil
	}
	return slices.DeleteFunc(vs.allDataOf(v, slot), func(d data) bool { return !d.binds })
}
