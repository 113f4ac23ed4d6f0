package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// A drain also moves the data of services that have no task at the moment: a job between its runs, or a service at 0
// replicas. Their next task would wait for the node.

// idle is a node's copy of a volume that no replica runs on, with a slot that returns to it.
type idle struct {
	replica
	volume string
}

// rests reports whether a slot has no task, and gets none unless its time comes or somebody asks.
func (r replica) rests() bool {
	return !slices.ContainsFunc(r.v.slot(r.slot), func(t *task) bool { return t.Live() || wanted(t) && t.retried(r.v) })
}

// awaits reports whether the next task of a slot would wait for a node's copy of a volume. A slot that a scale has taken
// from a running service has no next task.
func (vs *volumes) awaits(r replica, volume, node string) bool {
	if surplus := r.v.Spec.Replicas > 0 && !r.v.Spec.Job() && !r.active(); surplus || !r.v.waitsForData() {
		return false
	}
	return slices.ContainsFunc(vs.boundTo(r.v, r.slot), func(d data) bool {
		return d.volume == volume && len(d.copies) == 1 && d.foundOn(node)
	})
}

// idleOn returns the idle volumes of a node by name: one of each group that moves together. An empty one counts:
// its node may not have reported the last writes yet.
func (vs *volumes) idleOn(n *node) (out []idle) {
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(vs.byNode[n.ID])) {
		if seen[name] || len(vs.writers(vs.byName[name], n.ID)) == 0 {
			continue
		}
		group, writers := vs.moveGroup(n.ID, name)
		busy := slices.ContainsFunc(writers, func(r replica) bool { return !r.rests() })
		i := slices.IndexFunc(writers, func(r replica) bool { return vs.awaits(r, name, n.ID) })
		if i < 0 || busy || len(vs.readersAt(name, n.ID)) > 0 {
			continue
		}
		out = append(out, idle{writers[i], name})
		for _, other := range group {
			seen[other] = true
		}
	}
	return out
}

// idleMove is drainMove for an idle volume.
func (p *planner) idleMove(d idle, from *node) (m *spec.VolumeMove, stuck string) {
	switch {
	case p.s.pinnedTo(d.v, from):
		return nil, "the service can run only there"
	case p.s.level < levels.V1_2:
		return nil, "the cluster's upgrade isn't finished"
	case p.s.volumes.copyOn(d.volume, from.ID).Stays:
		return nil, "the node was drained before the cluster's upgrade"
	}
	return p.moveOff(d.replica, d.volume, from)
}

// nextIdleMove returns a move that can take an idle volume off a drained node now, or nil.
func (p *planner) nextIdleMove(n *node) *spec.VolumeMove {
	for _, d := range p.s.volumes.idleOn(n) {
		if m, _ := p.idleMove(d, n); m != nil && p.mayRetry(m) {
			m.ID = p.newID(d.v, d.slot)
			return m
		}
	}
	return nil
}

// idleOutcome says what a drain does to an idle volume.
func (p *planner) idleOutcome(d idle, n *node) Drained {
	out := Drained{Service: d.v.Spec.Name, Volume: d.volume, Outcome: spec.DrainMoves}
	subject := fmt.Sprintf("%s of service %s", spec.DataName(d.volume), d.v.Spec.Name)
	m, stuck := p.s.volumes.activeMove(d.volume), ""
	if m == nil || m.From != n.ID {
		m, stuck = p.idleMove(d, n)
	}
	if stuck == "" {
		out.Message = subject + " moves to " + p.s.nodeName(m.To)
		return out
	}
	out.Outcome, out.Message = spec.DrainStays, fmt.Sprintf("%s stays on %s, and its next task needs it: %s", subject, n.Name, stuck)
	if !spec.IsDirectory(d.volume) {
		out.Message += "; move it with " + advice.MoveLeftBehind.For(n.Name, d.volume)
	}
	if d.v.Spec.Job() && !d.v.Spec.Scheduled() { // it runs again only on request
		out.Outcome = spec.DrainLeaves
	}
	return out
}

// restingPlans returns the plans of the writers that plansOf leaves out. They have to fit the target when they start.
func (p *planner) restingPlans(writers []replica) (out []*servicePlan) {
	for _, r := range writers {
		if !r.active() {
			sv := p.known(r.v)
			p.prepare(sv)
			out = append(out, sv)
		}
	}
	return out
}

// memberObstacle keeps the volumes of a stopped service's members apart. It returns "" unless a node has one of them.
func (vs *volumes) memberObstacle(v *service, n *node) string {
	if !v.hasSlotVolumes() {
		return ""
	}
	for _, vol := range vs.byNode[n.ID] {
		if vol.hasHome(v.Spec.Name, n.ID) && !vol.copies[n.ID].Mounted {
			return fmt.Sprintf("%s has the data of another replica of service %s", n.Name, v.Spec.Name)
		}
	}
	return ""
}

// keepIdleVolumes is a migration: a drain from before the upgrade moves no idle volume until somebody repeats it.
func keepIdleVolumes(s *State) {
	for _, n := range s.order {
		if !keeps(n) {
			s.volumes.setStays(n.ID, true)
		}
	}
}

// setStays sets Stays of all copies on a node.
func (vs *volumes) setStays(node string, stays bool) {
	for _, vol := range vs.byNode[node] {
		if c := vol.copies[node]; c.Stays != stays {
			c.Stays = stays
			vs.env.replanAll()
		}
	}
}
