package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file tells the user of a replica that waits for its data the ways out.

// dataOutOfReach says why a replica can't run where its data is, and what its user can do.
func (p *planner) dataOutOfReach(sv *servicePlan, bound []data) (why, hint string) {
	vs := &p.s.volumes
	empty := ", or start without the data: " + advice.StartEmpty.For(sv.v.Spec.Name)
	for _, o := range bound {
		if why, hint = vs.lostText(o.volume, o.copies[0]); why == "" {
			continue
		}
		if sv.v.hasMembers() && o.copies[0].Lost {
			return why, hint
		}
		return why, hint + p.withoutData(sv, bound, o.copies[0], empty)
	}
	away := slices.IndexFunc(bound, func(d data) bool { return !isReady(p.s.nodes[d.copies[0].Node]) })
	d := bound[max(away, 0)]
	c := d.copies[0]
	name, n := vs.copyNode(c), p.s.nodes[c.Node]
	if i := slices.IndexFunc(bound, func(o data) bool { return !o.on(c.Node) }); i >= 0 && away < 0 {
		o := bound[i]
		return fmt.Sprintf("volume %s is on %s, but volume %s is on %s", d.volume, name, o.volume, vs.copyNode(o.copies[0])),
			"run " + advice.MoveTogether.For(o.volume, name)
	}
	why = fmt.Sprintf("volume %s is on %s, which %s", d.volume, name, p.refusal(sv, n))
	switch backup := vs.byName[d.volume].backup(); {
	case n == nil:
		hint = "join it again under that name, or restore a backup with " +
			advice.ImportRemoved.For(p.restoreTarget(sv, bound), d.volume)
	case !isReady(n) && backup != nil:
		return why, fmt.Sprintf("bring %s back, or start on the backup that %s has: %s",
			name, vs.copyNode(backup), advice.RemoveForBackup.For(name))
	case !isReady(n):
		hint = "bring " + name + " back"
	case !assignable(n):
		hint = "run " + advice.ActivateDataNode.For(name)
	default:
		hint = "change the service or the node"
	}
	if n != nil && p.s.pinnedTo(sv.v, n) {
		return why, hint
	}
	if isReady(n) {
		return why, hint + ", or move the data with " + advice.MoveData.For(d.volume) + empty
	}
	return why, hint + p.withoutData(sv, bound, c, empty)
}

func isReady(n *node) bool { return n != nil && n.Status == spec.NodeReady }

// hasMembers reports whether several replicas have a volume each.
func (v *service) hasMembers() bool {
	return v.Spec.Replicas > 1 && !v.Spec.Job() && v.hasSlotVolumes()
}

// withoutData returns the way to start without the copies of a node that is gone. A member, or a replica with data
// elsewhere, gives up only these. For other replicas it returns empty.
func (p *planner) withoutData(sv *servicePlan, bound []data, c *volumeCopy, empty string) string {
	var names []string
	for _, d := range bound {
		if d.on(c.Node) {
			names = append(names, d.volume)
		}
	}
	if p.s.level < spec.LevelRules || isReady(p.s.nodes[c.Node]) || !sv.v.hasMembers() && len(names) == len(bound) {
		return empty
	}
	return ", or start only this replica without that data: " +
		advice.GiveUpMember.For(p.s.volumes.copyNode(c), strings.Join(names, " "))
}

// restoreTarget returns the name of the node for a replica's backup: the one with its other data, or else the one
// with the fewest of its service's replicas.
func (p *planner) restoreTarget(sv *servicePlan, bound []data) string {
	for _, d := range bound {
		if n := p.s.nodes[d.copies[0].Node]; isReady(n) {
			return n.Name
		}
	}
	best := -1
	for i := range p.nodes {
		if p.couldTake(sv, i) && (best < 0 || sv.counts[i] < sv.counts[best]) {
			best = i
		}
	}
	if best < 0 {
		return "NODE"
	}
	return p.nodes[best].Name
}

// unavailable says why a node takes no new tasks, as the end of "node2 …"; "" if it does.
func unavailable(n *node) string {
	switch {
	case n == nil:
		return "was removed from the cluster"
	case n.Status != spec.NodeReady:
		return "is down"
	case n.Availability == spec.AvailabilityDrain:
		return "is drained"
	case n.Availability != spec.AvailabilityActive:
		return "is paused"
	}
	return ""
}
