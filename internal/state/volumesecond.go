package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A second writer mounts a volume that another service has written to. It goes to that data or waits: see volumebind.go.
// With --on-missing-volume empty it may begin a copy elsewhere, which never outranks the first.

func (vs *volumes) knowsSecondWriters() bool { return vs.env.Level() >= levels.V1_0 }

func (vs *volumes) isJob(service string) bool {
	v := vs.env.serviceNamed(service)
	return v != nil && v.Spec.Job()
}

// owners returns the existing services that write to a copy, without jobs and one more.
func (vs *volumes) owners(vol *volume, c *volumeCopy, but *service) []string {
	return slices.DeleteFunc(vs.writers(vol, c.Node), func(name string) bool {
		return vs.isJob(name) || but != nil && name == but.Spec.Name
	})
}

// visited returns the copy that binds a second writer, or nil.
func (vs *volumes) visited(v *service, slot int, u spec.VolumeUse, vol *volume) *volumeCopy {
	asked := u.Own && v.Spec.OnMissingVolume == spec.MissingVolumeWait && vol.home(v.Spec.Name, slot, true) == ""
	if !vs.knowsSecondWriters() || !u.Writes || !v.Spec.Job() && !asked {
		return nil
	}
	c := vs.written(vol)
	if c == nil || len(vs.owners(vol, c, v)) == 0 || !vs.env.hostsAll(v, c.Node) {
		return nil
	}
	return c
}

// newestFor returns the copies on which a replica without a home starts. If its rules exclude the newest ones, it takes
// a second copy that they allow: the replica may be its writer under a new name.
func (vs *volumes) newestFor(v *service, vol *volume) []*volumeCopy {
	hosts := func(c *volumeCopy) bool { return vs.env.hostsAll(v, c.Node) }
	newest := vol.newest()
	for _, c := range vol.ranked() {
		if c.Second && c.hasData() && hosts(c) && !slices.ContainsFunc(newest, hosts) {
			return []*volumeCopy{c}
		}
	}
	return newest
}

// noteSecond records it if a replica begins an empty copy beside data that stays another service's.
func (vs *volumes) noteSecond(v *service, slot int, u spec.VolumeUse, vol *volume, c *volumeCopy) {
	if !vs.knowsSecondWriters() || !u.Own || !c.Empty || c.Mounted {
		return
	}
	d := vs.dataOf(v, slot, u)
	if len(d.copies) > 0 && d.copies[0].hasData() && !d.on(c.Node) && (!d.mine || len(vs.owners(vol, d.copies[0], v)) > 0) {
		c.Second = true
	}
}

// makeFirst makes a copy the first of its service. An extra one stays second to the data of another service.
func (vs *volumes) makeFirst(v *service, vol *volume, c *volumeCopy) {
	if c.Extra != 0 && vs.knowsSecondWriters() && len(vs.owners(vol, c, v)) == 0 {
		c.Second = c.Second || slices.ContainsFunc(vol.ranked(), func(o *volumeCopy) bool {
			return o != c && o.Extra == 0 && !o.Second && o.hasData() && len(vs.owners(vol, o, v)) > 0
		})
	}
	c.Extra = 0
}

// promoteSecond makes second copies ordinary ones, once no first one is left.
func (v *volume) promoteSecond() {
	if v.first() == nil {
		for _, c := range v.copies {
			c.Second = false
		}
	}
}

// first returns the best copy with data that is no second one, or nil.
func (v *volume) first() (best *volumeCopy) {
	for _, c := range v.copies {
		if c.hasData() && !c.Second && (best == nil || c.rank() > best.rank() || c.rank() == best.rank() && c.Node < best.Node) {
			best = c
		}
	}
	return best
}

// demoteJobCopies marks the copies that only jobs of earlier versions have written to, beside a service's copy.
func (vs *volumes) demoteJobCopies() {
	for _, vol := range vs.byName {
		owned := slices.ContainsFunc(vol.ranked(), func(c *volumeCopy) bool { return c.hasData() && len(vs.owners(vol, c, nil)) > 0 })
		for _, c := range vol.copies {
			c.Second = owned && c.hasData() && len(vs.writers(vol, c.Node)) > 0 && len(vs.owners(vol, c, nil)) == 0
		}
	}
}

// secondWarning names a second copy that no service writes to. Its Kind is empty for other ones.
func (vs *volumes) secondWarning(vol *volume, c *volumeCopy) VolumeWarning {
	first := vol.first()
	if first == nil || len(vs.owners(vol, c, nil)) > 0 {
		return VolumeWarning{}
	}
	name := vs.copyNode(c)
	w := VolumeWarning{Kind: spec.VolumeUnused, Volume: vol.name, Node: c.Node, Hint: lookAndRemove(name, vol.name)}
	w.Message = fmt.Sprintf("volume %s has its data on %s, and a second copy on %s, which began empty", vol.name, vs.copyNode(first), name)
	if first.Lost || !isReady(vs.env.nodeWithID(first.Node)) {
		w.Hint = keepHint(vs.copyNode(first))
	}
	return w
}
