package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file tells users what a drain does to their volumes.

// Drained is what a drain does to a volume of the node, and to its replica if one runs.
type Drained struct {
	Task    string // ID
	Service string // name
	Volume  string
	Outcome string // spec.DrainMoves, …
	Message string
}

// DrainOf returns what the drain of a node does, or would do, to its replicas with volumes, oldest first, then
// to its idle volumes, and then the volumes that it leaves behind.
func (s *State) DrainOf(ref string) ([]Drained, error) {
	n, err := s.node(ref)
	if err != nil {
		return nil, err
	}
	var out []Drained
	var told []string
	p := newPlanner(s, 0)
	for _, t := range byAge(slices.AppendSeq(s.volumes.anchoredOn(n), maps.Values(n.tasks))) {
		v := s.services[t.Service]
		if v == nil || v.Spec.Global() || !t.Live() {
			continue
		}
		uses := v.VolumeUses(t.Slot)
		uses = slices.DeleteFunc(uses, func(u spec.VolumeUse) bool {
			c := s.volumes.copyOn(u.Name, n.ID)
			return !u.Writes || c != nil && c.Mounted
		})
		d := Drained{Task: t.ID, Service: v.Spec.Name, Volume: s.volumes.anchor(v, t.Slot, n)}
		if d.Volume != "" {
			group, _ := s.volumes.moveGroup(n.ID, d.Volume)
			told = append(told, group...)
		}
		for _, u := range uses {
			d.Volume, told = cmp.Or(d.Volume, u.Name), append(told, u.Name)
		}
		if d.Volume == "" {
			continue
		}
		d.Outcome, d.Message = p.drainOutcome(v, t, n, d.Volume)
		d.Message = fmt.Sprintf("replica %s.%d %s", v.Spec.Name, t.Slot, d.Message)
		out = append(out, d)
	}
	for _, d := range s.volumes.idleOn(n) {
		group, _ := s.volumes.moveGroup(n.ID, d.volume)
		out, told = append(out, p.idleOutcome(d, n)), append(told, group...)
	}
	return append(out, s.volumes.leftBehind(n, told)...), nil
}

func (p *planner) drainOutcome(v *service, t *task, n *node, volume string) (outcome, message string) {
	switch {
	case p.s.pinnedTo(v, n):
		return spec.DrainStays, fmt.Sprintf("keeps running on %s, because it can run only there", n.Name)
	case !p.s.volumes.anchored(v, t.Slot, n):
		return spec.DrainLeaves, fmt.Sprintf("starts on another node, without the data that volume %s has on %s", volume, n.Name)
	case n.Status != spec.NodeReady:
		return spec.DrainStops, fmt.Sprintf("waits for volume %s, which can move only when %s is back", volume, n.Name)
	}
	m, stuck := p.s.volumes.activeMove(volume), ""
	if m == nil || m.From != n.ID {
		m, stuck = p.drainMove(t, n)
	}
	if stuck != "" {
		return spec.DrainStays, stuckText(n, volume, stuck)
	}
	return spec.DrainMoves, fmt.Sprintf("moves to %s with %s", p.s.nodeName(m.To), volumesText(m.Volumes))
}

// leftBehind names the data that stays on a drained node because no task waits for it. told are the volumes that the
// node's replicas account for.
func (vs *volumes) leftBehind(n *node, told []string) (out []Drained) {
	var others []string
	for _, name := range slices.Sorted(maps.Keys(vs.byNode[n.ID])) {
		vol := vs.byName[name]
		c := vol.copies[n.ID]
		if !c.hasData() || c.Lost || slices.Contains(told, name) || vs.moveAt(name, n.ID) != nil {
			continue
		}
		if writers := vs.writers(vol, n.ID); len(writers) > 0 {
			out = append(out, Drained{Service: writers[0], Volume: name, Outcome: spec.DrainLeaves, Message: fmt.Sprintf(
				"volume %s of service %s stays on %s, because no replica runs on it: move it with %s",
				name, writers[0], n.Name, advice.MoveLeftBehind.For(n.Name, name))})
		} else if vol.isHome(n.ID) || !slices.ContainsFunc(vol.ranked(), func(o *volumeCopy) bool { return o != c && o.hasData() }) {
			others = append(others, name)
		}
	}
	if len(others) > 0 {
		out = append(out, Drained{Volume: others[0], Outcome: spec.DrainLeaves, Message: fmt.Sprintf(
			"only %s has the data of %s, which no service writes to: %s moves one",
			n.Name, volumesText(others), advice.MoveLeftBehind.For(n.Name, others[0]))})
	}
	return out
}
