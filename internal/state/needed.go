package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file decides which volumes are kept for services that don't use them now.

// Needed returns the names of a node's volumes that a service returns to when it is scaled up, or when it or its stack
// is rolled back, sorted. asked are names of volumes that the node has, or that a volume plugin may have.
func (q Data) Needed(node string, asked ...string) []string {
	vs, needed := &q.p.s.volumes, map[string]bool{}
	for _, v := range q.p.s.versionsWithMounts() {
		vs.addNeeded(needed, v, node)
		vs.addNamedAfterNode(needed, v, node, asked)
		for _, m := range v.Spec.Task.Mounts {
			if spec.VolumePlugin(m.Driver) != "" && slices.Contains(asked, m.Source) {
				needed[m.Source] = true
			}
		}
	}
	for _, k := range q.p.s.keptVolumes() {
		if vol := vs.byNode[node][k.Volume]; vol != nil && (vol.isHome(node) || len(vol.homes) == 0) {
			needed[k.Volume] = true
		}
	}
	maps.DeleteFunc(needed, func(name string, _ bool) bool { return spec.IsDirectory(name) })
	return slices.Sorted(maps.Keys(needed))
}

// versionsWithMounts returns a copy of a service for each spec with mounts that it has, or that a promotion or a
// rollback can give it. A stack's rollback also brings removed services back.
func (s *State) versionsWithMounts() (out []*service) {
	add := func(v *service, sp *spec.ServiceSpec) {
		if sp == nil || len(sp.Task.Mounts) == 0 {
			return
		}
		var then service
		if v != nil {
			then = *v
		}
		then.Spec = *sp
		out = append(out, &then)
	}
	for _, v := range s.services {
		if v.removed {
			continue
		}
		add(v, &v.Spec)
		add(v, v.Previous)
		if v.Canary != nil {
			add(v, v.Canary.Spec)
		}
	}
	for sp := range s.histories.FormerServices() {
		add(s.serviceNamed(sp.Name), &sp)
	}
	return out
}

func (vs *volumes) addNeeded(needed map[string]bool, v *service, node string) {
	for name, vol := range vs.byNode[node] {
		for slot, home := range vol.homes[v.Spec.Name] {
			if home == node && v.use(slot, name).Name != "" {
				needed[name] = true
			}
		}
	}
	for slot := 1; slot <= max(v.Spec.Replicas, 1); slot++ {
		for _, u := range v.VolumeUses(slot) {
			if vs.copyOn(u.Name, node) != nil && (v.Spec.Global() || vs.dataOf(v, slot, u).on(node)) {
				needed[u.Name] = true
			}
		}
	}
}

// addNamedAfterNode adds the volumes whose names have a template of the node, which VolumeUses leaves out.
func (vs *volumes) addNamedAfterNode(needed map[string]bool, v *service, node string, asked []string) {
	n := vs.env.nodeWithID(node)
	if n == nil || !v.Spec.Task.MountTemplates() {
		return
	}
	for slot := 1; slot <= max(v.Spec.Replicas, 1); slot++ {
		task := spec.Task{ID: "task", Name: "task", Slot: slot}
		here, err := v.Spec.Task.Expand(spec.NewTemplateContext(v.Service, n.Node, task))
		if err != nil {
			continue // no replica starts with this spec
		}
		for _, u := range here.VolumeUses() {
			exists := vs.copyOn(u.Name, node) != nil || slices.Contains(asked, u.Name)
			if exists && v.use(slot, u.Name).Name == "" {
				needed[u.Name] = true
			}
		}
	}
}
