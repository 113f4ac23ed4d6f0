package state

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A node that doesn't reach the leader keeps its tasks, and so does a node that boots without a manager. Other nodes may
// still hear it by gossip. So their assignments list its tasks that were replaced or removed, and they send these no
// clients. The list follows from the rest of the state, and is not part of a snapshot.

// dismissals tracks the tasks that were lost with a node, until their node says how they are.
type dismissals struct {
	lost    []*lostTask
	tracked map[*task]bool
}

type lostTask struct {
	task    *task
	service *service   // nil: the task has none
	on      []*network // on which the task is dismissed; none: it is still wanted
	since   uint64     // index at which on last changed
	judged  bool
}

// track notes that a task is lost.
func (ds *dismissals) track(t *task, v *service) {
	if ds.tracked[t] {
		return
	}
	if ds.tracked == nil {
		ds.tracked = map[*task]bool{}
	}
	ds.tracked[t] = true
	ds.lost = append(ds.lost, &lostTask{task: t, service: v})
}

// review judges the lost tasks that the last command may concern, and tells the nodes of each change.
func (ds *dismissals) review(s *State) {
	updated := map[*service]bool{}
	ds.lost = slices.DeleteFunc(ds.lost, func(l *lostTask) bool {
		t, v := l.task, l.service
		if l.judged && v != nil && max(v.stirred, s.stirred) < s.index {
			return false
		}
		l.judged = true
		over := s.tasks[t.ID] != t || !t.holds() || t.Status.State != spec.TaskLost
		var on []*network
		if !over && l.outdated(updated) {
			on = spanning(t, s.networks)
		}
		if !slices.Equal(on, l.on) {
			l.dismissOn(s, on)
		}
		if over {
			delete(ds.tracked, t)
		}
		return over
	})
}

// dismissOn gives a lost task other networks on which it is dismissed.
func (l *lostTask) dismissOn(s *State, on []*network) {
	for _, w := range l.on {
		if !slices.Contains(on, w) {
			s.depart(departed{id: l.at(w).Key(), networks: []*network{w}})
			s.markNetwork(w)
		}
	}
	for _, w := range on {
		s.markNetwork(w)
	}
	l.on, l.since = on, s.index
	if v := l.service; v != nil && len(on) > 0 {
		v.dismissed, v.toAll = s.index, v.toAll || s.changed == s.index
	}
}

func (l *lostTask) at(w *network) spec.Dismissal {
	return spec.Dismissal{Task: l.task.ID, Network: w.ID}
}

// outdated reports whether clients should no longer reach the task. A replica that may be the only one of its slot
// stays in use until its successor has run. updated caches the results of runsOnlyCurrent.
func (l *lostTask) outdated(updated map[*service]bool) bool {
	t, v := l.task, l.service
	switch {
	case t.Desired == spec.DesiredRemove:
		return true
	case v == nil:
		return false
	}
	replaced := t.Desired == spec.DesiredShutdown
	if replaced && slices.ContainsFunc(v.slot(t.Slot), func(o *task) bool { return o.seq > t.seq && o.started != 0 }) {
		return true
	}
	// The slot of a global service gets no successor while its node is down.
	if t.rev == v.rev || v.InCanary(t.ID) || !replaced && !v.Spec.Global() {
		return false
	}
	done, known := updated[v]
	if !known {
		done = v.runsOnlyCurrent()
		updated[v] = done
	}
	return done
}

// runsOnlyCurrent reports whether a replica of the service's present version has run, and no older one is left.
func (v *service) runsOnlyCurrent() bool {
	ran := false
	for _, t := range v.tasks {
		if t.rev == v.rev {
			ran = ran || t.started != 0
		} else if t.Live() && !v.InCanary(t.ID) {
			return false
		}
	}
	return ran
}

// spanning returns a task's networks that other nodes can have.
func spanning(t *task, networks map[string]*network) (out []*network) {
	for _, a := range t.Attachments {
		if w := networks[a.Network]; w != nil && w.Driver != spec.DriverBridge && len(a.Addrs) > 0 && !slices.Contains(out, w) {
			out = append(out, w)
		}
	}
	return out
}

// addTo adds the dismissals that are new or gone for a node that has some networks, and had some at a.Since.
func (ds *dismissals) addTo(a *Delta, has, had map[string]bool) {
	for _, l := range ds.lost {
		for _, w := range l.on {
			switch {
			case has[w.ID] && (a.Since == 0 || l.since > a.Since || !had[w.ID]):
				a.Dismissed = append(a.Dismissed, l.at(w))
			case !has[w.ID] && a.Since > 0 && had[w.ID]:
				a.Gone = append(a.Gone, l.at(w).Key())
			}
		}
	}
	slices.SortFunc(a.Dismissed, func(x, y spec.Dismissal) int { return cmp.Compare(x.Key(), y.Key()) })
}

// Follows reports whether a node that has applied its assignment of an index follows the last change of a service,
// which may be the dismissal of a replica.
func (s *State) Follows(nodeID, serviceID string, applied uint64) bool {
	v := s.services[serviceID]
	return v == nil || applied >= min(max(v.Version, v.dismissed), s.UrgentIndex(nodeID))
}
