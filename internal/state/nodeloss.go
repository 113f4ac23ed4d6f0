package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file tells what services lose if a node goes from the cluster without a drain.

// AtStake names the data and the only running replicas that services have on a node, by its ID. It leaves out global
// services, which end with their node.
func (q Data) AtStake(node string) (out []string) {
	s, vs := q.p.s, &q.p.s.volumes
	n := s.nodes[node]
	if n == nil {
		return nil
	}
	named := map[*service]bool{}
	for _, name := range slices.Sorted(maps.Keys(vs.byNode[node])) {
		vol := vs.byName[name]
		for _, service := range vs.writers(vol, node) {
			v := s.serviceNamed(service)
			needs := func(r replica) bool { return vs.awaits(r, name, node) }
			if slices.ContainsFunc(vs.replicasAt(v, vol, node), needs) {
				named[v], out = true, append(out, fmt.Sprintf("%s of service %s", spec.DataName(name), service))
			}
		}
	}
	serves := func(t *task) bool { return t.Live() && running(t) }
	for _, t := range byAge(slices.Collect(maps.Values(n.tasks))) {
		v := s.services[t.Service]
		if v == nil || named[v] || !serves(t) {
			continue
		}
		named[v] = true
		elsewhere := slices.ContainsFunc(v.tasks, func(o *task) bool { return serves(o) && o.Node != node })
		if v.Spec.Job() {
			out = append(out, "a running task of job "+v.Spec.Name)
		} else if !elsewhere && !v.Spec.Global() {
			out = append(out, "all running replicas of service "+v.Spec.Name)
		}
	}
	return out
}

// CheckRemoval returns an error if a service waits for data on a node that is down, and would start without it after
// the node's removal. That is data which no existing service has written: the managers forget it with its node.
func (q Data) CheckRemoval(node string) error {
	s, vs := q.p.s, &q.p.s.volumes
	n := s.nodes[node]
	if n == nil || n.Status != spec.NodeDown {
		return nil
	}
	forgotten := func(d data) bool {
		only := len(d.copies) == 1 && d.foundOn(node) && d.copies[0].hasData()
		return only && len(vs.writers(vs.byName[d.volume], node)) == 0
	}
	for _, name := range slices.Sorted(maps.Keys(s.svcNames)) {
		v := s.serviceNamed(name)
		if v == nil || !v.hasMounts() || !v.waitsForData() {
			continue
		}
		for slot := 1; slot <= max(v.Spec.Replicas, 1); slot++ {
			bound := vs.boundTo(v, slot)
			if i := slices.IndexFunc(bound, forgotten); i >= 0 {
				return failf(ErrInUse, "service %s needs %s on %s, and would start without that data: bring the node back, "+
					"or remove it with --force", name, spec.DataName(bound[i].volume), n.Name)
			}
		}
	}
	return nil
}
