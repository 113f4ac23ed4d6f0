package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// A node can lose a volume: its disk isn't mounted, or its directory was deleted. The managers tell each node which
// volumes to guard. The node never creates these anew, also while no manager answers, and reports them as lost. Their
// replicas wait until the data is back, or until a user removes or imports the volume.

// Guard is a volume with a replica's own data, or a directory that the node is to list.
type Guard struct {
	Name string
	Idle bool // no task has it
}

// waitsForLost reports whether the service's replicas wait for files that their node has lost.
func (v *service) waitsForLost() bool { return v.waitsForData() && !v.HasEarlierRules() }

func (vs *volumes) guards(node string) (out []Guard) {
	held, global := vs.heldOn(node), vs.ofGlobalServices(node)
	for _, name := range slices.Sorted(maps.Keys(vs.byNode[node])) {
		if spec.IsDirectory(name) {
			continue
		}
		if vol := vs.byName[name]; vol.copies[node].hasData() && (global[name] || vs.guarded(vol, node)) {
			out = append(out, Guard{name, !held[name]})
		}
	}
	for _, name := range vs.askedDirectories(node) {
		out = append(out, Guard{Name: name})
	}
	return out
}

// ofGlobalServices returns the volumes of a node that replicas of global services have written to, and wait for. Such
// replicas need no homes, because they never change their node.
func (vs *volumes) ofGlobalServices(node string) map[string]bool {
	out := map[string]bool{}
	if n := vs.env.nodeWithID(node); n != nil {
		for _, t := range n.tasks {
			v := vs.env.serviceOf(t)
			if v == nil || v.removed || !v.Spec.Global() || !v.waitsForLost() {
				continue
			}
			for _, name := range t.volumes.Names {
				out[name] = out[name] || v.use(t.Slot, name).Writes
			}
		}
	}
	return out
}

// lostByGlobal returns why the replica of a global service waits on a node. Its Code is empty if it doesn't.
func (vs *volumes) lostByGlobal(v *service, n *node) spec.Cause {
	for _, u := range v.VolumeUses(n.Number) {
		if c := vs.copyOn(u.Name, n.ID); c != nil && c.Lost && u.Writes && v.waitsForLost() {
			why, hint := vs.lostText(u.Name, c)
			return cause.New(cause.WaitsForData, cause.Detail, why, cause.Choices, hint)
		}
	}
	return spec.Cause{}
}

// guarded reports whether a replica would wait for a node's copy. The copy of a removed service counts, because the
// service may be created again, until a task that doesn't wait gets it.
func (vs *volumes) guarded(vol *volume, node string) bool {
	written, earlier := false, false
	for service, slots := range vol.homes {
		v := vs.env.serviceNamed(service)
		for slot, home := range slots {
			if home != node {
				continue
			}
			u := v.use(slot, vol.name)
			if u.Writes && u.Own && v.waitsForLost() {
				return true
			}
			written, earlier = written || u.Writes, true
		}
	}
	return earlier && !written && !slices.ContainsFunc(vs.holders(node, vol.name), func(t *task) bool {
		v := vs.env.serviceOf(t)
		return t.Live() && (v == nil || !v.waitsForData() ||
			!slices.ContainsFunc(vs.allDataOf(v, t.Slot), func(d data) bool { return d.volume == vol.name && d.binds }))
	})
}

// serviceChanged has nodes ask again what to guard, and readers look for their data, after a change of a writer.
func (vs *volumes) serviceChanged(v *service) {
	if !vs.followsData() || !v.hasMounts() && !slices.ContainsFunc(v.tasks, func(t *task) bool { return len(t.volumes.Names) > 0 }) {
		return
	}
	if v.Spec.Global() {
		for _, t := range v.tasks {
			vs.touch(t.Node)
		}
	}
	for _, vol := range vs.byName {
		for _, node := range vol.homes[v.Spec.Name] {
			if vs.touch(node); len(vol.copies) > 1 {
				vs.env.replanAll()
			}
		}
	}
}

// touch has a node list its volumes again, and ask what to guard.
func (vs *volumes) touch(node string) {
	if vs.env.nodeWithID(node) != nil {
		vs.changed[node] = vs.env.Index()
	}
}

func (vs *volumes) noteLost(name string, n *node) {
	_, c := vs.ensure(name, n.ID, vs.env.Index())
	c.Lost = true
	vs.env.event("volume", "lose", name, name, "node", n.Name)
	vs.takeOver(vs.byName[name])
}

// lostText says what has become of a copy that is lost or whose node is gone, and what the user can do. It returns
// empty texts for other copies.
func (vs *volumes) lostText(volume string, c *volumeCopy) (why, hint string) {
	name := vs.copyNode(c)
	restore := "restore a backup with " + advice.ImportLost.For(name, volume)
	if spec.IsDirectory(volume) {
		restore = "restore a backup there"
	}
	if c.Lost && c.Removed == "" {
		return fmt.Sprintf("%s no longer has volume %s", name, volume),
			fmt.Sprintf("mount its disk again, or %s, or give the data up with %s", restore, advice.RemoveLost.For(name, volume))
	}
	old := vs.env.nodeWithID(c.Node)
	if n, err := vs.env.node(name); err == nil && n != old && n.Status == spec.NodeReady && (old == nil || old.Status == spec.NodeDown) {
		return fmt.Sprintf("%s was on an earlier %s, and the new %[2]s doesn't have it", spec.DataName(volume), name),
			"give it the old disk, or " + restore
	}
	return "", ""
}

// lostWarnings names the copies that replicas would wait for in vain. told has the volumes for which one waits already.
func (vs *volumes) lostWarnings(vol *volume, told map[string]bool) (out []VolumeWarning) {
	if spec.IsDirectory(vol.name) {
		return nil // a replica that waits says so
	}
	for _, c := range vs.missed(vol.name, "") {
		w := VolumeWarning{Kind: spec.VolumeLost, Volume: vol.name, Node: c.Node}
		if writers := vs.writers(vol, c.Node); len(writers) > 0 {
			w.Service = writers[0]
		}
		if w.Message, w.Hint = vs.lostText(vol.name, c); w.Message == "" {
			w.Message = fmt.Sprintf("volume %s of service %s is on %s, which was removed from the cluster", vol.name, w.Service, c.Removed)
			w.Hint = "join it again under that name, or restore a backup with " + advice.ImportRemoved.For("NODE", vol.name)
		}
		if !told[vol.name] && (c.Lost || vs.guarded(vol, c.Node) && c.hasData()) {
			out = append(out, w)
		}
	}
	return out
}

// lacksDisk says why the managers bring no data to a node by themselves, or returns "". A node that has lost a volume may
// run without its disk, and mounting that again hides all that was written meanwhile.
func (vs *volumes) lacksDisk(n *node) string {
	for _, name := range slices.Sorted(maps.Keys(vs.byNode[n.ID])) {
		if vs.copyOn(name, n.ID).Lost && !spec.IsDirectory(name) {
			return fmt.Sprintf("%s has lost volume %s, so its disk may be missing", n.Name, name)
		}
	}
	return ""
}
