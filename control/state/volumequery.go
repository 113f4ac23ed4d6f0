package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// Data answers questions about the place of data, and about the steps that wait their turn. It is valid while the
// state doesn't change.
type Data struct{ p *planner }

// Data returns the state's Data.
func (s *State) Data() Data { return Data{newPlanner(s, 0)} }

// Guards returns the volumes that a node must not create anew, by name.
func (q Data) Guards(node string) []Guard { return q.p.s.volumes.guards(node) }

// Copies returns the copies of some volumes.
func (q Data) Copies(names []string) []VolumeCopy { return q.p.s.volumes.copiesOf(names) }

// MoveWait returns why a move may not stop its replicas yet.
func (q Data) MoveWait(m spec.VolumeMove) Wait { return q.p.moveWait(&m) }

// Queued are the replicas of a service that leave a drained node in turn, without a volume.
type Queued struct {
	Service  string // name
	Replicas int
	Wait     Wait
}

// Queued returns the replicas that a node's drain has not begun to replace, by the name of their service.
func (q Data) Queued(ref string) (out []Queued) {
	p := q.p
	n, err := p.s.node(ref)
	if err != nil {
		return nil
	}
	left, barred, anyCutOff := map[string]int{}, map[string]Wait{}, p.anyCutOff()
	for _, t := range n.tasks {
		v := p.s.services[t.Service]
		if v == nil || v.Spec.Global() || v.InCanary(t.ID) || !p.serves(t) || p.s.volumes.anchored(v, t.Slot, n) {
			continue
		}
		placed := func(o *task) bool { return o.seq > t.seq && o.Live() && o.Node != "" && !v.InCanary(o.ID) }
		if anyCutOff {
			if w := p.pathWait(p.known(v.oldVersion()), t); w.Text != "" {
				barred[v.ID] = w
			}
		}
		limit, _ := p.budget(v)
		fetching := slices.ContainsFunc(v.slot(t.Slot), p.s.fetches.pending)
		if barred[v.ID].Stalled || fetching || limit > 0 && limit < v.Spec.Replicas && !slices.ContainsFunc(v.slot(t.Slot), placed) {
			left[v.ID]++
		}
	}
	for id, replicas := range left {
		v := p.s.services[id].oldVersion()
		if p.placeless(p.known(v), n) {
			continue
		}
		queued := Queued{Service: v.Spec.Name, Replicas: replicas, Wait: barred[id]}
		if !queued.Wait.Stalled && slices.ContainsFunc(v.tasks, awaitsTurn) {
			queued.Wait = p.waitFor(v, p.outages(v, nil), 1)
		}
		out = append(out, queued)
	}
	slices.SortFunc(out, func(a, b Queued) int { return cmp.Compare(a.Service, b.Service) })
	return out
}

// majorityWarning says that one node has most of the members of a service with a volume for each. Its Kind is empty
// if none has, or if the service has only one node to run on.
func (p *planner) majorityWarning(v *service) VolumeWarning {
	if v.Spec.Replicas < 3 || v.Spec.Job() || len(p.nodes) < 2 || !p.s.volumes.followsData() || !v.hasSlotVolumes() {
		return VolumeWarning{}
	}
	on, volume := map[string]int{}, map[string]string{}
	for slot := 1; slot <= v.Spec.Replicas; slot++ {
		if all := p.s.volumes.allDataOf(v, slot); len(all) > 0 && all[0].binds && all[0].mine {
			node := all[0].copies[0].Node
			on[node], volume[node] = on[node]+1, all[0].volume
		}
	}
	for node, members := range on {
		n := p.s.nodes[node]
		if n == nil || 2*members <= v.Spec.Replicas || p.s.pinnedTo(v, n) {
			continue
		}
		hint := "add a node or make one active, and run " + advice.MoveMember.For(volume[node], "NODE")
		sv := p.known(v)
		for i, o := range p.nodes {
			if p.couldTake(sv, i) && on[o.ID]+1 < members {
				hint = "run " + advice.MoveMember.For(volume[node], o.Name)
			}
		}
		return VolumeWarning{Kind: spec.VolumeMajority, Volume: volume[node], Service: v.Spec.Name, Node: node, Hint: hint,
			Message: fmt.Sprintf("%s has the majority of service %s, with the volumes of %d of its %d replicas: "+
				"if that node fails, the others have no quorum", n.Name, v.Spec.Name, members, v.Spec.Replicas)}
	}
	return VolumeWarning{}
}
