package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file tells the user of a replica that waits for its data the ways out.

// dataOutOfReach says why a replica can't run where its data is, and what its user can do.
func (p *planner) dataOutOfReach(sv *servicePlan, bound []data) (why, hint string) {
	why, hint = p.waysToData(sv, bound)
	for _, d := range bound {
		c := d.copies[0]
		gone := c.Lost || !isReady(p.s.nodes[c.Node])
		if sb := p.s.volumes.standbyOf(d.volume, c.Node); gone && sb != nil && sb.Ready {
			return why, fmt.Sprintf("start on its standby on %s with %s, or %s", p.s.nodeName(sb.To), advice.Failover.For(d.volume), hint)
		}
	}
	return why, hint
}

// waysToData is dataOutOfReach without a standby.
func (p *planner) waysToData(sv *servicePlan, bound []data) (why, hint string) {
	vs := &p.s.volumes
	for _, o := range bound {
		if why, hint = vs.lostText(o.volume, o.copies[0]); why != "" {
			return why, hint + p.withoutData(sv, bound, o.copies[0])
		}
	}
	away := slices.IndexFunc(bound, func(d data) bool { return !isReady(p.s.nodes[d.copies[0].Node]) })
	d := bound[max(away, 0)]
	c := d.copies[0]
	name, n := vs.copyNode(c), p.s.nodes[c.Node]
	if i := slices.IndexFunc(bound, func(o data) bool { return !o.on(c.Node) }); i >= 0 && away < 0 {
		return vs.apart(d, bound[i])
	}
	why = fmt.Sprintf("%s is on %s, which %s", spec.DataName(d.volume), name, p.refusal(sv, n))
	switch backup := vs.byName[d.volume].backup(); {
	case n == nil && (spec.IsDirectory(d.volume) || c.Mounted):
		hint = "join it again under that name"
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
	switch {
	case n != nil && p.s.pinnedTo(sv.v, n):
		return why, hint
	case c.Mounted && !d.mine:
		return why, hint + ", or create the volume with its options on another node"
	case !isReady(n):
		return why, hint + p.withoutData(sv, bound, c)
	case spec.IsDirectory(d.volume):
		return why, hint + ", or " + vs.directoryWayOut(d.volume, c)
	case c.Mounted:
		return why, hint
	case !d.mine:
		return why, fmt.Sprintf("%s, or move the data with %s; if it may have an empty copy, run %s",
			hint, moveAdvice(d.volume), advice.AllowOwnCopy.For(sv.v.Spec.Name))
	}
	return why, hint + ", or move the data with " + moveAdvice(d.volume)
}

// apart says that a replica needs data of two nodes, and how to bring that together.
func (vs *volumes) apart(a, b data) (why, hint string) {
	why = fmt.Sprintf("%s is on %s, but %s is on %s",
		spec.DataName(a.volume), vs.copyNode(a.copies[0]), spec.DataName(b.volume), vs.copyNode(b.copies[0]))
	// b is the one to move: a volume rather than a directory, and the replica's own data rather than another's.
	fixed := spec.IsDirectory(b.volume) && !spec.IsDirectory(a.volume)
	if fixed || a.mine && !b.mine {
		a, b = b, a
	}
	to := vs.copyNode(a.copies[0])
	if spec.IsDirectory(b.volume) {
		return why, fmt.Sprintf("copy the files of %s to %s, and run %s", b.volume, to, giveUpAdvice(vs.copyNode(b.copies[0]), b.volume))
	}
	return why, "run " + advice.MoveTogether.For(b.volume, to)
}

func moveAdvice(volume string) string { return advice.MoveData.For(volume) }

func giveUpAdvice(node string, names ...string) string {
	return advice.GiveUpData.For(node, names)
}

func isReady(n *node) bool { return n != nil && n.Status == spec.NodeReady }

// hasMembers reports whether several replicas have a volume each.
func (v *service) hasMembers() bool {
	return v.Spec.Replicas > 1 && !v.Spec.Job() && v.hasSlotData()
}

// withoutData returns the way to start once without the replica's own data on a node that is gone. It returns "" if
// the node runs, or if the data is another service's.
func (p *planner) withoutData(sv *servicePlan, bound []data, c *volumeCopy) string {
	vs := &p.s.volumes
	var names []string
	for _, d := range bound {
		if d.on(c.Node) && (d.mine || len(vs.owners(vs.byName[d.volume], c, sv.v)) == 0) {
			names = append(names, d.volume)
		}
	}
	if isReady(p.s.nodes[c.Node]) || len(names) == 0 {
		return ""
	}
	return ", or start without that data: " + giveUpAdvice(vs.copyNode(c), names...)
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
