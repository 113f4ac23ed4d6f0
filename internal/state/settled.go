package state

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/shoalnet/shoal/spec"
)

// Planner makes plans one after the other, for a leader. It doesn't look again at a service
// that had all it needs until that service, one of its tasks or a node changes. Its plans are
// those of [Plan].
type Planner struct {
	of   *State
	seen uint64            // raft index of the last plan
	open map[*service]bool // services that may need something
}

// catchUp adds the services that were stirred since the last plan.
func (pl *Planner) catchUp(s *State) {
	if pl.of != s || s.stirred > pl.seen || s.stirsFrom > pl.seen {
		pl.open = make(map[*service]bool, len(s.services))
		for _, v := range s.services {
			pl.open[v] = true
		}
	}
	for i := len(s.stirs) - 1; i >= 0 && s.stirs[i].index > pl.seen; i-- {
		pl.open[s.stirs[i].service] = true
	}
	pl.of, pl.seen = s, s.index
	maps.DeleteFunc(pl.open, func(v *service, _ bool) bool { return v.removed })
}

// Plan is [Plan], of a state that changed since the last call or did not.
func (pl *Planner) Plan(s *State, now int64) (ops []ScheduleOp, next int64) {
	if s.cluster == nil {
		return nil, 0
	}
	p := newPlanner(s, now)
	p.loseTasks()
	if p.moveVolumes() {
		return p.ops, now // the services are planned for what comes of it
	}
	if s.Large(LargeAbove) {
		p.hosts = map[*network][]bool{}
	}
	pl.catchUp(s)
	vs := slices.Collect(maps.Keys(pl.open))
	// By age: whoever was there first gets the last address.
	slices.SortFunc(vs, olderFirst)
	p.bookRooms(vs)
	pl.open = map[*service]bool{} // a map that once was large stays slow to walk
	looksUp := len(vs) > 0 && mixed(s.order)
	for _, v := range vs {
		if p.full() || looksUp && s.variants.awaited(v) {
			pl.open[v] = true
			continue
		}
		if v.keepsReplicas() {
			continue // the command that ends this stirs it
		}
		had, until := len(p.ops), p.next
		p.next, p.watchful = 0, false
		p.versions(v)
		waits := p.next != 0 || p.watchful || v.waits()
		if len(p.ops) > had || waits {
			pl.open[v] = true
		}
		if until != 0 {
			p.again(until)
		}
	}
	if p.full() {
		p.again(now)
	}
	return p.ops, p.next
}

func olderFirst(a, b *service) int {
	return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.ID, b.ID))
}

// waits tells whether a task of the service has no node yet: it may get one when something
// else changes.
func (v *service) waits() bool {
	return slices.ContainsFunc(v.tasks, func(t *task) bool { return t.Node == "" && t.Desired == spec.DesiredRunning })
}

// stir is a reason to plan a service anew, at a raft index.
type stir struct {
	index   uint64
	service *service
}

func (s *State) stirService(v *service) {
	if v.stirred == s.index {
		return
	}
	if len(s.stirs) >= 2*maxGone {
		s.stirsFrom = s.stirs[maxGone-1].index
		s.stirs = slices.Delete(s.stirs, 0, maxGone)
	}
	v.stirred = s.index
	s.stirs = append(s.stirs, stir{s.index, v})
}

// stirsSince returns the stirs after an index, or false if the oldest of them are forgotten.
func (s *State) stirsSince(index uint64) ([]stir, bool) {
	i := sort.Search(len(s.stirs), func(i int) bool { return s.stirs[i].index > index })
	return s.stirs[i:], index >= s.stirsFrom
}

// stir notes what a command may have a planner decide anew.
func (s *State) stir(c Command) {
	of := func(id string) {
		if t := s.tasks[id]; t != nil && s.services[t.Service] != nil {
			s.stirService(s.services[t.Service])
		}
	}
	switch {
	case c.ReportTasks != nil:
		for id := range c.ReportTasks.Tasks {
			of(id)
		}
		if c.ReportTasks.Complete {
			s.stirred = s.index
		}
	case c.Schedule != nil:
		for _, op := range c.Schedule.Ops {
			of(op.Task)
			if v := s.services[op.Service]; v != nil {
				s.stirService(v)
			}
		}
	case c.SetNodeStatus != nil && !slices.ContainsFunc(c.SetNodeStatus.Nodes, func(n NodeStatus) bool { return n.Status != spec.NodeDown }):
		for _, st := range c.SetNodeStatus.Nodes {
			if n := s.nodes[st.ID]; n != nil {
				for id := range n.tasks {
					of(id)
				}
			}
		}
		for _, v := range s.services {
			if v.Spec.Global() || v.Update != nil { // these look at nodes that they have no task on
				s.stirService(v)
			}
		}
	case c.CreateService != nil, c.JudgeCanary != nil, c.ObserveBackends != nil, c.StepJob != nil: // see renew
	case c.ChangeAddress != nil, c.ChangeUser != nil, c.RecordAudit != nil, c.ForgetRequests != nil, c.NoteRemoteChange != nil:
	case c.UpdateProxy != nil, c.ChangeCertificates != nil, c.ReportImage != nil, c.NoteDeploy != nil, c.ChangeHistory != nil:
	case c.Certify != nil, c.CreateNetwork != nil, c.CreateBlob != nil, c.ReplaceBlob != nil, c.SetGossipKeys != nil:
	case c.ReportVolumes != nil: // replicas without a node are planned anyway; see also setMovePhase
		if n := s.nodes[c.ReportVolumes.Node]; n != nil && !keeps(n) {
			s.stirred = s.index
		}
	case c.UpdateService != nil, c.RemoveService != nil:
		ref := ""
		if c.UpdateService != nil {
			ref = c.UpdateService.Ref
		} else {
			ref = c.RemoveService.Ref
		}
		if v, err := s.service(ref); err == nil {
			s.stirService(v)
		}
	default:
		s.stirred = s.index
	}
}
