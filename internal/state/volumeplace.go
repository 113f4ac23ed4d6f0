package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// This file decides where a replica with volumes may run. It returns to the node that has its data. If that node
// can't take it, the replica waits if the data is its own, and otherwise goes to the best other node.

// data is where a replica finds one of its volumes.
type data struct {
	volume string
	copies []*volumeCopy // any of which will do; none: the volume doesn't exist yet
	mine   bool          // the replica wrote it, or no other service does
	reads  bool          // the replica only reads what another one writes there
	// unwritten is set for a reader if no single replica writes there.
	unwritten bool
	// binds is set if the data is only on these nodes, and the replica needs it.
	binds bool
}

// foundOn reports whether a node still has the data.
func (d data) foundOn(node string) bool {
	return slices.ContainsFunc(d.copies, func(c *volumeCopy) bool { return c.Node == node && !c.Lost })
}

func (d data) on(node string) bool {
	return slices.ContainsFunc(d.copies, func(c *volumeCopy) bool { return c.Node == node })
}

// copiesFor returns the copies that a slot's replica goes to if it can. Below levels.V1_2 it is all of dataOf.
func (vs *volumes) copiesFor(v *service, slot int, u spec.VolumeUse) data {
	d, vol := data{volume: u.Name}, vs.byName[u.Name]
	if vol == nil {
		return d
	}
	home := vol.home(v.Spec.Name, slot, u.Own)
	if c := vs.visited(v, slot, u, vol); c != nil {
		d.copies, d.mine, d.binds = []*volumeCopy{c}, home == c.Node, true
		return d
	}
	if home != "" && u.Writes {
		c := vol.copies[home]
		d.copies, d.mine, d.binds = []*volumeCopy{c}, true, u.Own && !c.Mounted
		return d
	}
	if !u.Writes && vs.followsData() && !v.HasEarlierRules() {
		if c := vs.written(vol); c != nil {
			d.copies, d.reads, d.binds = []*volumeCopy{c}, true, vs.env.hostsAll(v, c.Node)
			return d
		}
	}
	if !u.Own {
		return d
	}
	d.copies, d.mine = vs.newestFor(v, vol), u.Writes
	// The data that a job has left is for the next writer, unless that one can't run there.
	inherits := vs.knowsSecondWriters() && len(d.copies) > 0 && vs.env.hostsAll(v, d.copies[0].Node)
	for service, slots := range vol.homes {
		second := !slices.ContainsFunc(slices.Collect(maps.Values(slots)), func(node string) bool {
			return !vol.copies[node].Second || d.on(node)
		})
		d.mine = d.mine && (vs.env.serviceNamed(service) == nil || inherits && (second || vs.isJob(service)))
	}
	d.binds = d.mine && len(d.copies) > 0 && d.copies[0].hasData() &&
		!slices.ContainsFunc(vs.holders(d.copies[0].Node, u.Name), func(t *task) bool {
			return vs.ofOtherService(v, t) && (!vs.followsData() || vs.writes(t, u.Name))
		})
	return d
}

func (vs *volumes) ofOtherService(v *service, t *task) bool {
	o := vs.env.serviceOf(t)
	return o != nil && o != v && !o.removed
}

// allDataOf returns dataOf each volume of a slot that exists, those that bind first.
func (vs *volumes) allDataOf(v *service, slot int) (out []data) {
	if !vs.tracked() || v == nil || v.Spec.Global() {
		return nil
	}
	for _, u := range v.VolumeUses(slot) {
		if d := vs.dataOf(v, slot, u); len(d.copies) > 0 {
			out = append(out, d)
		}
	}
	weight := func(d data) int { return slices.Index([]bool{d.binds && !d.reads, d.binds, d.mine, true}, true) }
	slices.SortStableFunc(out, func(a, b data) int { return weight(a) - weight(b) })
	if v.storage != nil {
		return out
	}
	for i := range out { // a reader runs without the data on other nodes than its first volume's, with a warning
		if d := &out[i]; d.reads && d.binds && !out[0].on(d.copies[0].Node) {
			d.binds = false
		}
	}
	return out
}

// waitsForData reports whether the service's replicas wait for the nodes that have their own volumes.
func (v *service) waitsForData() bool {
	return !v.failsOver && v.Spec.OnMissingVolume != spec.MissingVolumeEmpty
}

// hasSlotVolumes reports whether the service writes to a volume for each slot.
func (v *service) hasSlotVolumes() bool {
	many := v.Service
	many.Spec.Replicas = 2
	return slices.ContainsFunc(many.VolumeUses(1), func(u spec.VolumeUse) bool { return u.Own && u.Writes })
}

// anchor returns the volume that keeps a replica on a node that is drained until the volume has moved, or "".
func (vs *volumes) anchor(v *service, slot int, n *node) string {
	for _, d := range vs.allDataOf(v, slot) {
		if v.storage != nil && len(d.copies) > 1 {
			continue // another node has it, too
		}
		if d.binds && d.foundOn(n.ID) && v.Spec.OnMissingVolume != spec.MissingVolumeEmpty && !vs.env.pinnedTo(v, n) &&
			(!d.reads || vs.carried(d.volume, n)) {
			return d.volume
		}
	}
	return ""
}

func (vs *volumes) anchored(v *service, slot int, n *node) bool { return vs.anchor(v, slot, n) != "" }

// opensFor reports whether a node takes a slot's next task, as far as the node's status and the moves decide that.
func (vs *volumes) opensFor(v *service, slot int, n *node) bool {
	if n == nil || n.Status != spec.NodeReady || !assignable(n) && (keeps(n) || !vs.anchored(v, slot, n)) {
		return false
	}
	return vs.blockingMove(v, slot, n.ID) == nil
}

// blockingMove returns the move that keeps a slot's volumes from being used on a node, or nil.
func (vs *volumes) blockingMove(v *service, slot int, node string) *spec.VolumeMove {
	for _, m := range vs.moves {
		if blocks(m, node) && slices.ContainsFunc(v.VolumeUses(slot), func(u spec.VolumeUse) bool {
			return slices.Contains(m.Volumes, u.Name)
		}) {
			return m
		}
	}
	return nil
}

// accepts reports whether a slot's next task may be assigned to a node.
func (vs *volumes) accepts(v *service, slot int, n *node) bool {
	if !vs.opensFor(v, slot, n) {
		return false
	}
	return !v.waitsForData() || !slices.ContainsFunc(vs.allDataOf(v, slot), func(d data) bool { return d.binds && !d.foundOn(n.ID) })
}

// pickFor is pick for the next task of a slot.
func (p *planner) pickFor(sv *servicePlan, slot int) (int, spec.Cause) {
	v := sv.v
	p.prepare(sv)
	defer sv.preferTarget(slot, p.nodes)()
	sv.replaces = runningIn(v, slot)
	defer func() { sv.replaces = nil }()
	sv.home = sv.mode.home(p, slot)
	if !v.hasMounts() && !v.aloneOnHost() {
		return p.pick(sv)
	}
	if why := p.awaitsFirst(v, slot); why.Code != "" {
		return -1, why
	}
	if sv.home >= 0 {
		if why := p.s.volumes.lostByGlobal(v, p.nodes[sv.home]); why.Code != "" {
			return -1, why
		}
	}
	defer func() { sv.only = nil }()
	among := func(ok func(n *node) bool) (int, spec.Cause) {
		sv.only = func(i int) bool { return ok(p.nodes[i]) && p.s.volumes.opensFor(v, slot, p.nodes[i]) }
		return p.pick(sv)
	}
	all := p.s.volumes.allDataOf(v, slot)
	for _, d := range all {
		if m := p.s.volumes.moveAt(d.volume, d.copies[0].Node); m != nil && blocks(m, d.copies[0].Node) {
			return -1, cause.New(cause.WaitsForMove, cause.Volume, d.volume, cause.Node, p.s.nodeName(m.To))
		}
	}
	bound := slices.DeleteFunc(slices.Clone(all), func(d data) bool { return !d.binds })
	if len(bound) > 0 && v.waitsForData() {
		i, _ := among(func(n *node) bool { return !slices.ContainsFunc(bound, func(d data) bool { return !d.foundOn(n.ID) }) })
		if i < 0 {
			why, hint := p.dataOutOfReach(sv, bound)
			return -1, cause.New(cause.WaitsForData, cause.Detail, why, cause.Choices, hint)
		}
		return i, spec.Cause{}
	}
	for _, nodes := range p.preferred(sv, slot, all) {
		if i, _ := among(func(n *node) bool { return slices.Contains(nodes, n.ID) }); i >= 0 {
			return i, spec.Cause{}
		}
		if p.makesRoom(sv, slot, nodes) {
			return -1, afterOld
		}
	}
	return among(func(*node) bool { return true })
}

// makesRoom reports whether one of the nodes would take a slot's next task if the one before it had ended there.
func (p *planner) makesRoom(sv *servicePlan, slot int, nodes []string) bool {
	return sv.without == nil && slices.ContainsFunc(sv.v.slot(slot), func(t *task) bool {
		if !p.s.mayRun(t) || t.Status.State.Ended() || !slices.Contains(nodes, t.Node) {
			return false
		}
		sv.without = t
		defer func() { sv.without = nil }()
		return p.takes(sv, p.idx[t.Node])
	})
}

// preferred returns the sets of nodes that a slot's next task goes to if it can, the best first.
func (p *planner) preferred(sv *servicePlan, slot int, all []data) (out [][]string) {
	v, last := sv.v, lastPlaced(sv.v, slot)
	if v.Spec.Global() || last != nil && last.rev == 0 { // see rebalance
		return nil
	}
	// Nodes on which the service keeps failing, or whose disk does, are preferred only for the data that it wrote there.
	add := func(always bool, nodes ...string) {
		if nodes = slices.DeleteFunc(nodes, func(id string) bool {
			i, ok := p.idx[id]
			if !ok {
				return true
			}
			return !always && (sv.fails[i] >= failMost || p.nodes[i].DiskFault != "")
		}); len(nodes) > 0 {
			out = append(out, nodes)
		}
	}
	for _, d := range all {
		var nodes []string
		for _, c := range d.copies {
			if !c.Lost {
				nodes = append(nodes, c.Node)
			}
		}
		add(d.mine && d.copies[0].hasData(), nodes...)
	}
	uses := v.VolumeUses(slot)
	for _, u := range uses {
		vol := p.s.volumes.byName[u.Name]
		if vol != nil && !u.Own && u.Writes {
			// One of several replicas takes the data that is there, so that scaling down can keep it.
			if first := vol.newest(); len(first) == 1 && first[0].hasData() && sv.counts[p.idx[first[0].Node]] == 0 {
				add(false, first[0].Node)
			}
		}
		if !u.Own {
			continue
		}
		for _, lost := range []bool{false, true} {
			for _, c := range vol.ranked() {
				if c.Lost == lost {
					add(false, c.Node)
				}
			}
		}
		if i, ok := p.claims[u.Name]; ok {
			add(false, p.nodes[i].ID)
		}
	}
	// The ledger has no source that changes with the node.
	if last != nil && (v.OwnsFiles() || v.aloneOnHost()) {
		add(last.started != 0, last.Node)
	}
	return out
}

// lastPlaced returns the task of a slot that ran last, or nil.
func lastPlaced(v *service, slot int) (last *task) {
	for _, t := range v.slot(slot) {
		if t.Node != "" && (t.started != 0 || hasRun(t.Status)) && (last == nil || !last.Live()) {
			last = t
		}
	}
	return last
}

// noteClaims remembers that this plan puts a slot's volumes on a node, for other services with the same volumes.
func (p *planner) noteClaims(sv *servicePlan, slot, node int) {
	for _, u := range sv.v.VolumeUses(slot) {
		if _, ok := p.claims[u.Name]; !ok {
			if p.claims == nil {
				p.claims = map[string]int{}
			}
			p.claims[u.Name] = node
		}
	}
}

// awaitsMove reports whether a task has no node because its volume is being moved.
func awaitsMove(t *task) bool { return t.why().Code == cause.WaitsForMove }
