package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A backup that is imported on another node takes over when the copy in use is lost, or its node is removed. That may
// happen later. The backup no longer counts once a replica is seen on the copy in use, which then has newer data.

// missed returns the copies of a volume that replicas wait for in vain, on other nodes than one.
func (vs *volumes) missed(name, but string) (out []*volumeCopy) {
	vol := vs.byName[name]
	if vol == nil {
		return nil
	}
	for _, node := range slices.Sorted(maps.Keys(vol.copies)) {
		if c := vol.copies[node]; node != but && (c.Lost || c.Removed != "") && vol.isHome(node) {
			out = append(out, c)
		}
	}
	return out
}

// replaceMissed makes a copy that a user has imported the home of the replicas whose data is lost.
func (vs *volumes) replaceMissed(vol *volume, c *volumeCopy) {
	for _, old := range vs.missed(vol.name, c.Node) {
		vol.rehome(old.Node, c.Node, func(string) bool { return true })
		c.Used, c.Extra, c.LeftBy, c.Second, c.Imported = vs.env.Index(), 0, "", false, 0
		vs.drop(vol, old.Node)
		vs.redirectStandbys(vol.name, old.Node, c.Node, vs.env.Index())
		vs.renewStandbys(vol.name, c.Node)
		vs.touch(old.Node)
	}
}

// mayTakeOver reports whether an import on a node has to be remembered.
func (vs *volumes) mayTakeOver(name, node string) bool {
	vol := vs.byName[name]
	usedElsewhere := vol != nil && len(vol.homes) > 0 && !vol.isHome(node)
	return vs.env.Level() >= levels.V1_0 && usedElsewhere
}

// noteImport records an import, and asks the nodes of the other copies whether replicas run there.
func (vs *volumes) noteImport(vol *volume, c *volumeCopy) {
	vs.renewStandbys(vol.name, c.Node)
	if vs.replaceMissed(vol, c); !vs.mayTakeOver(vol.name, c.Node) {
		return
	}
	c.Imported = vs.env.Index()
	for node := range vol.copies {
		vs.touch(node)
	}
}

// backup returns the copy that was imported last and still counts, or nil. v may be nil.
func (v *volume) backup() (last *volumeCopy) {
	for _, c := range v.ranked() {
		if c.Imported != 0 && !c.Lost && (last == nil || c.Imported > last.Imported) {
			last = c
		}
	}
	return last
}

// takeOver gives the replicas that wait in vain a backup, if there is one.
func (vs *volumes) takeOver(vol *volume) {
	if c := vol.backup(); c != nil && len(vs.missed(vol.name, c.Node)) > 0 {
		vs.replaceMissed(vol, c)
		vs.touch(c.Node)
		vs.replanReaders(vol.name)
	}
}

// outdatesBackup reports whether a node's list from after an index shows a writer that has outlived an import.
func (vs *volumes) outdatesBackup(name, node string, index uint64) bool {
	vol := vs.byName[name]
	c := vol.backup()
	return c != nil && c.Imported <= index && vol.isHome(node) &&
		slices.ContainsFunc(vs.holders(node, name), func(t *task) bool { return wanted(t) && vs.writes(t, name) })
}

func (v *volume) forgetBackups() {
	for _, c := range v.copies {
		c.Imported = 0
	}
}

// giveUp forgets the copy of a node that is down or removed, or any node's directory. Its replicas then start without
// that data.
func (vs *volumes) giveUp(name, ref string) Result {
	vol := vs.byName[name]
	if vol == nil {
		return Result{Err: &NotFoundError{"volume", name}}
	}
	var copies []*volumeCopy
	for _, node := range slices.Sorted(maps.Keys(vol.copies)) {
		c, n := vol.copies[node], vs.env.nodeWithID(node)
		named := node == ref || strings.EqualFold(vs.copyNode(c), ref)
		gone := n == nil || n.Status == spec.NodeDown
		if named && (gone || spec.IsDirectory(name)) {
			copies = append(copies, c)
		}
	}
	if len(copies) == 0 && spec.IsDirectory(name) {
		return Result{Err: failf(ErrInvalid, "no replica has written to directory %s on %.80s: see 'shoal svc ps'", name, ref)}
	}
	if len(copies) == 0 {
		return Result{Err: failf(ErrInvalid, "no node %.80s that is down or removed has volume %s: "+
			"see 'shoal volume ls --all-nodes', and leave out --give-up for a node that runs", ref, name)}
	}
	for _, c := range copies {
		if m := vs.moveAt(name, c.Node); m != nil && m.Active() {
			return Result{Err: failf(ErrInUse, "volume %s is being moved to %s: wait for the end of that move, or remove %s",
				name, vs.env.nodeName(m.To), vs.copyNode(c))}
		}
	}
	for _, c := range copies {
		node := vs.copyNode(c)
		vs.env.event("volume", "lose", name, name, "node", node)
		c.Removed = cmp.Or(c.Removed, node) // so it is missed
		if vs.takeOver(vol); vol.copies[c.Node] != nil {
			vs.drop(vol, c.Node)
		}
		vs.touch(c.Node)
	}
	return moveResult(&spec.VolumeMove{Volumes: []string{name}, From: copies[0].Node, Phase: spec.MoveDone})
}
