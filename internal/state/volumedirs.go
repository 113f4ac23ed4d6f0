package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// The ledger has a node's directory under its path, from when a replica gets it. Shoal never moves, guards or deletes a
// directory. Nodes list only those that the managers ask for.

// reclaim brings a task's volumes in line with what its service has learned.
func (vs *volumes) reclaim(t *task) {
	if !t.holds() {
		return
	}
	had := t.volumes.Names
	t.volumes.Names = nil
	var added []spec.VolumeUse
	for _, u := range vs.usesOf(t) {
		t.volumes.Names = append(t.volumes.Names, u.Name)
		if !slices.Contains(had, u.Name) {
			added = append(added, u)
			vs.ensure(u.Name, t.Node, vs.env.Index())
		}
	}
	if t.started != 0 || hasRun(t.Status) {
		t.volumes.Opened = len(t.volumes.Names) > 0
		vs.openUses(t, added)
	}
	vs.dropUnused(t.Node, had)
}

// dropUnused forgets those of a node's directories that no task has, and that no replica has written to.
func (vs *volumes) dropUnused(node string, names []string) {
	for _, name := range names {
		if !spec.IsDirectory(name) || vs.copyOn(name, node) == nil {
			continue
		}
		if vol := vs.byName[name]; !vol.isHome(node) && len(vs.holders(node, name)) == 0 {
			vs.drop(vol, node)
		}
	}
}

// forgetShared takes a service's homes off the directories that have turned out not to be local.
func (vs *volumes) forgetShared(v *service) {
	for _, m := range v.Spec.Task.Mounts {
		if !spec.IsDirectory(m.DataSource()) || v.onNode(&v.Spec.Task, m) {
			continue
		}
		for _, t := range v.tasks {
			u, _ := v.DataUse(m, t.Slot)
			vol := vs.byName[u.Name]
			if vol == nil {
				continue
			}
			delete(vol.homes, v.Spec.Name)
			for _, node := range slices.Sorted(maps.Keys(vol.copies)) {
				vs.dropUnused(node, []string{u.Name})
			}
		}
	}
}

// askedDirectories returns the directories that a node is to look at, sorted. These are the ones that only removed
// services have written to, and those of an earlier node with its name.
func (vs *volumes) askedDirectories(node string) (out []string) {
	for name := range vs.byNode[node] {
		if vs.asks(node, name) {
			out = append(out, name)
		}
	}
	for id, of := range vs.byNode {
		if id == node || isReady(vs.env.nodeWithID(id)) {
			continue
		}
		for name := range of {
			if vs.asks(node, name) {
				out = append(out, name)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// asks reports whether a name is among a node's askedDirectories.
func (vs *volumes) asks(node, name string) bool {
	vol := vs.byName[name]
	if vol == nil || !spec.IsDirectory(name) {
		return false
	}
	if vol.copies[node] != nil {
		return len(vs.writers(vol, node)) == 0 && len(vs.holders(node, name)) == 0
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(vol.copies)), func(c *volumeCopy) bool {
		old := vs.env.nodeWithID(c.Node)
		return (old == nil || old.Status == spec.NodeDown) && strings.EqualFold(vs.copyNode(c), vs.env.nodeName(node))
	})
}

// directoryIsNews reports whether a directory has lost the files of removed services, or has those of an earlier node.
func (vs *volumes) directoryIsNews(node string, index uint64, f FoundVolume) bool {
	if !vs.asks(node, f.Name) {
		return false
	}
	c := vs.copyOn(f.Name, node)
	if c == nil {
		return !f.Empty
	}
	return f.Empty && c.Version <= index
}

// noteDirectory takes up the news of a directory.
func (vs *volumes) noteDirectory(f FoundVolume, n *node) {
	if f.Empty {
		vs.drop(vs.byName[f.Name], n.ID)
		return
	}
	vol, _ := vs.ensure(f.Name, n.ID, vs.env.Index())
	vs.inherit(vol, n)
}

// DirectoryWriters returns the names of the services that return to a directory of any node, sorted.
func (q Data) DirectoryWriters(path string) []string {
	vol := q.p.s.volumes.byName[path]
	if vol == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(vol.homes))
}

// directoryWayOut says how a replica gets away from a node's directory.
func (vs *volumes) directoryWayOut(name string, c *volumeCopy) string {
	return "copy its files to another node, constrain the service to that one, and run " +
		giveUpAdvice(vs.copyNode(c), name)
}
