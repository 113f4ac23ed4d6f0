package state

import (
	"fmt"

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

// majorityWarning says that one node has most of the members of a service with a volume for each. Its Kind is empty
// if none has, or if the service has only one node to run on.
func (p *planner) majorityWarning(v *service) VolumeWarning {
	hasQuorum := v.Spec.Replicas >= 3 && !v.Spec.Job() && v.hasSlotVolumes()
	if !hasQuorum || len(p.nodes) < 2 {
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
