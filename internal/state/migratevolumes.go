package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// composeMark is in the posted spec of a service that version 1.1 has deployed with --compose.
const composeMark = `"ShoalCompose":true,`

// migrateVolumes gives all services the present rules for their data. Replicas that run on separate copies keep these.
func migrateVolumes(s *State) {
	events := len(s.events)
	services := slices.SortedFunc(maps.Values(s.services), olderFirst)
	for _, v := range services {
		v.failsOver, v.Rules = false, ""
		v.storage = &storage{Several: v.Previous != nil && v.Previous.Replicas > 1}
		if v.Spec.OnMissingVolume == "" && !v.Spec.Job() && strings.Contains(v.Spec.Docker, composeMark) {
			s.chooseOnMissing(v, spec.MissingVolumeWait)
		}
		if writesApart(v) {
			s.chooseOnMissing(v, spec.MissingVolumeEmpty)
		}
		s.followStorage(v)
	}
	s.volumes.adoptDirectories(byAge(slices.Collect(maps.Values(s.tasks))))
	for _, v := range services {
		if s.volumes.readsApart(v) {
			s.chooseOnMissing(v, spec.MissingVolumeEmpty)
		}
		for _, t := range v.tasks {
			if t.Live() && t.Node != "" && s.volumes.returns(v, t) {
				t.volumes.Stays = true
			}
		}
		s.volumes.serviceChanged(v)
	}
	s.events = s.events[:events] // these tasks started long ago
}

// chooseOnMissing sets OnMissingVolume, also for a rollback.
func (s *State) chooseOnMissing(v *service, choice string) {
	if v.removed {
		return
	}
	v.Spec.OnMissingVolume = choice
	if v.Previous != nil {
		previous := *v.Previous
		previous.OnMissingVolume = choice
		v.Previous = &previous
	}
	s.renew(v)
}

// writesApart reports whether the replicas of a service write to one name on several nodes.
func writesApart(v *service) bool {
	nodes := map[string]bool{}
	for _, t := range v.tasks {
		if t.Desired == spec.DesiredRunning && t.Node != "" {
			nodes[t.Node] = true
		}
	}
	return len(nodes) > 1 && !v.Spec.Job() && len(v.sharedWrites()) > 0
}

// readsApart reports whether a service that has no data of its own reads a copy, and can't run on the node with the data.
func (vs *volumes) readsApart(v *service) bool {
	owns := slices.ContainsFunc(v.VolumeUses(1), func(u spec.VolumeUse) bool { return u.Own && u.Writes })
	if owns || v.Spec.Job() || !v.waitsForData() {
		return false
	}
	bound := vs.boundTo(v, 1)
	return len(bound) > 0 && !slices.ContainsFunc(bound[0].copies, func(c *volumeCopy) bool {
		return vs.env.hostsAll(v, c.Node) && !slices.ContainsFunc(bound, func(d data) bool { return !d.on(c.Node) })
	})
}

// adoptDirectories enters the directories that tasks have written to. A replica that runs has the last word.
func (vs *volumes) adoptDirectories(tasks []*task) {
	for _, live := range []bool{false, true} {
		for _, t := range tasks {
			if t.Live() != live || t.Service == "" || vs.env.nodeWithID(t.Node) == nil {
				continue
			}
			dirs := slices.DeleteFunc(vs.usesOf(t), func(u spec.VolumeUse) bool { return !spec.IsDirectory(u.Name) })
			lacks, had := t.volumes.Lacks, len(t.volumes.Names)
			for _, u := range dirs {
				t.volumes.Names = append(slices.Clone(t.volumes.Names), u.Name)
				vs.ensure(u.Name, t.Node, vs.env.Index())
			}
			if len(dirs) > 0 && (t.started != 0 || hasRun(t.Status)) {
				t.volumes.Opened = true
				vs.openUses(t, dirs)
			}
			t.volumes.Lacks = lacks
			vs.dropUnused(t.Node, t.volumes.Names[had:])
		}
	}
}
