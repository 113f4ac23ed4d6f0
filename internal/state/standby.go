package state

import (
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// This file has the records of standbys, and the failover to one. standbyplan.go decides which there are. Their ages
// aren't stored: the nodes tell the leader.

// ChangeStandby adds, changes or removes a standby.
type ChangeStandby struct {
	// Standby has the Version that it has now, or 0 for a new one. Of another, only Ready and Refused change.
	Standby spec.Standby `json:"standby,omitzero" level:"30"`
	Remove  bool         `json:"remove,omitempty" level:"30"`
}

// Standbys returns all standbys, oldest first.
func (s *State) Standbys() (out []spec.Standby) {
	for _, sb := range s.volumes.standbys {
		out = append(out, *sb)
	}
	return out
}

// Era changes with each recovery of the managers. A node keeps the data of a standby that it has from another era.
func (s *State) Era() string {
	cluster, _ := s.Cluster()
	return cluster.ID + "-" + strconv.FormatInt(s.volumes.recovered, 10)
}

// HasStandbys reports whether there are any.
func (s *State) HasStandbys() bool { return len(s.volumes.standbys) > 0 }

func (l *ledger) restoreStandbys(all []spec.Standby) {
	for _, sb := range all {
		l.standbys = append(l.standbys, &sb)
	}
}

func (l *ledger) findStandby(is func(*spec.Standby) bool) *spec.Standby {
	if i := slices.IndexFunc(l.standbys, is); i >= 0 {
		return l.standbys[i]
	}
	return nil
}

func (l *ledger) standbyByID(id string) *spec.Standby {
	return l.findStandby(func(sb *spec.Standby) bool { return sb.ID == id })
}

func copies(sb *spec.Standby, name, node string) bool {
	return sb.From == node && slices.Contains(sb.Volumes, name)
}

// standbyOf returns the oldest standby of a node's copy of a volume, or nil.
func (l *ledger) standbyOf(name, node string) *spec.Standby {
	return l.findStandby(func(sb *spec.Standby) bool { return copies(sb, name, node) })
}

// standbyOn returns the standby on a node that can take a move's last changes, or nil.
func (l *ledger) standbyOn(node string, m *spec.VolumeMove) *spec.Standby {
	return l.findStandby(func(sb *spec.Standby) bool {
		between := sb.From == m.From && sb.To == node
		return between && sb.Refused == "" && isSubset(sb.Volumes, m.Volumes)
	})
}

func isSubset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}

func (vs *volumes) changeStandby(c *ChangeStandby) error {
	in, sb := c.Standby, vs.standbyByID(c.Standby.ID)
	isNew := sb == nil && in.Version == 0 && !c.Remove
	switch {
	case isNew && (len(in.Volumes) == 0 || vs.env.nodeWithID(in.To) == nil):
		return failf(ErrInvalid, "a standby needs volumes and a node")
	case isNew:
		sb = &spec.Standby{ID: in.ID, Volumes: slices.Clone(in.Volumes), From: in.From, To: in.To}
		vs.standbys = append(vs.standbys, sb)
	case sb == nil || sb.Version != in.Version:
		return failf(ErrConflict, "the standby has changed in the meantime")
	case c.Remove && vs.movesTo(sb):
		return failf(ErrConflict, "a move needs the standby")
	case c.Remove:
		vs.dropStandbys(func(o *spec.Standby) bool { return o == sb })
		vs.dropOrphans()
		return nil
	}
	sb.Ready, sb.Refused, sb.Version = in.Ready, in.Refused, vs.env.Index()
	vs.touchStandby(sb)
	return nil
}

// movesTo reports whether an active move uses a standby.
func (l *ledger) movesTo(sb *spec.Standby) bool {
	return slices.ContainsFunc(l.moves, func(m *spec.VolumeMove) bool { return m.Standby == sb.ID && m.Active() })
}

func (vs *volumes) touchStandby(sb *spec.Standby) {
	vs.touch(sb.From)
	vs.touch(sb.To)
	vs.env.replanAll() // a replica that waits names it
}

func (vs *volumes) dropStandbys(is func(*spec.Standby) bool) {
	vs.standbys = slices.DeleteFunc(vs.standbys, func(sb *spec.Standby) bool {
		if is(sb) {
			vs.touchStandby(sb)
		}
		return is(sb)
	})
}

// dropStandbysWith removes the standbys of a copy that a user removes after its service.
func (vs *volumes) dropStandbysWith(vol *volume, node string) {
	if vol.isHome(node) && len(vs.writers(vol, node)) == 0 {
		vs.dropStandbys(func(sb *spec.Standby) bool { return copies(sb, vol.name, node) && !vs.movesTo(sb) })
	}
}

// redirectStandbys has the standbys of a copy follow its data to another node.
func (l *ledger) redirectStandbys(name, from, to string, index uint64) {
	for _, sb := range l.standbys {
		if !copies(sb, name, from) || sb.To == to {
			continue
		}
		sb.From, sb.Version = to, index
		if sb.Refused == "" {
			sb.Renewed = index
		}
	}
}

// renewStandbys lets the standbys of a copy take the files that a user has imported.
func (vs *volumes) renewStandbys(name, node string) {
	for _, sb := range vs.standbys {
		if copies(sb, name, node) {
			sb.Refused, sb.Renewed, sb.Version = "", vs.env.Index(), vs.env.Index()
		}
	}
}

// usedAt returns the ID of the node on which replicas have a standby's volumes now. That is its source, unless they have
// left that without the data.
func (l *ledger) usedAt(sb *spec.Standby) string {
	at := ""
	for _, name := range sb.Volumes {
		vol := l.byName[name]
		if vol == nil {
			continue
		}
		if vol.isHome(sb.From) {
			return sb.From
		}
		for node := range vol.copies {
			if vol.isHome(node) && node > at {
				at = node
			}
		}
	}
	if at == "" {
		return sb.From
	}
	return at
}

func (vs *volumes) failover(c *MoveVolume) Result {
	sb := vs.standbyByID(c.Failover)
	if m := vs.activeMove(c.Name); m != nil && m.Failover {
		return moveResult(m)
	}
	if sb == nil || !sb.Ready || !slices.Contains(sb.Volumes, c.Name) {
		return Result{Err: failf(ErrConflict, "the standby of volume %s has changed in the meantime: try again", c.Name)}
	}
	m := &spec.VolumeMove{ID: c.ID, Volumes: sb.Volumes, From: vs.usedAt(sb), To: sb.To, Standby: sb.ID, Failover: true}
	if why := vs.env.moveJudge(c.Now).failoverObstacle(m); why != "" {
		return Result{Err: failf(ErrInUse, "can't start on the standby of %s: %s", volumesText(m.Volumes), why)}
	}
	if err := vs.env.checkID("move", c.ID); err != nil {
		return Result{Err: err}
	}
	vs.addMove(m)
	vs.setMovePhase(m, spec.MoveStopping, "", c.Now)
	return moveResult(m)
}

// failoverObstacle says what keeps a failover from beginning; "" if nothing does.
func (p *planner) failoverObstacle(m *spec.VolumeMove) string {
	vs, to := &p.s.volumes, p.s.nodes[m.To]
	if why := unavailable(to); why != "" {
		return p.s.nodeName(m.To) + " " + why
	}
	for _, name := range m.Volumes {
		if other := vs.activeMove(name); other != nil {
			return "volume " + name + " is being moved to " + p.s.nodeName(other.To)
		}
		if vs.inUseOn(name, to.ID) {
			return to.Name + " uses another volume " + name + ": stop its tasks, and remove that volume"
		}
	}
	_, writers := vs.moveGroup(m.From, m.Volumes...)
	return p.unfit(p.plansOf(m, writers), to)
}

// inUseOn reports whether a node has a volume of a name that a standby's copy can't take the place of.
func (vs *volumes) inUseOn(name, node string) bool {
	c := vs.copyOn(name, node)
	if c == nil {
		return false
	}
	return c.Mounted || vs.byName[name].isHome(node) || len(vs.holders(node, name)) > 0
}

// outlasts reports whether a move goes on without one of its nodes. The target may have taken the standby's copy
// already, which can then be the only one.
func outlasts(m *spec.VolumeMove, id string, n *node) bool {
	taking := m.Standby != "" && m.Phase == spec.MoveFinishing
	if id == m.From {
		return m.Failover || taking
	}
	return m.Failover && taking && n != nil
}

// afterFailoverStop is nextPhase for a failover whose replicas stop. Nobody waits for a node that is down.
func (p *planner) afterFailoverStop(holders []*task) (phase string) {
	if slices.ContainsFunc(holders, func(t *task) bool { return t.Service != "" && p.s.mayRun(t) }) {
		return ""
	}
	return spec.MoveFinishing
}

// takeOverFrom is transfer for a failover. The source keeps its copy.
func (vs *volumes) takeOverFrom(name string, m *spec.VolumeMove) {
	old, writers := vs.copyOn(name, m.From), []string(nil)
	if old != nil {
		writers = vs.writers(vs.byName[name], m.From)
	}
	vs.transfer(name, m.From, m.To, vs.env.Index())
	if old == nil || old.Lost || old.Removed != "" {
		return
	}
	_, kept := vs.ensure(name, m.From, vs.env.Index())
	kept.Empty, kept.Created, kept.Stack = old.Empty, old.Created, old.Stack
	if !m.Lossless && len(writers) > 0 && !isReady(vs.env.nodeWithID(m.From)) {
		kept.Used, kept.LeftBy = old.Used, writers[0]
	}
}

func moveAction(m *spec.VolumeMove) string {
	if m.Failover {
		return "failover"
	}
	return "move"
}

// pickStandbyFirst is pick for the target of a drain's move.
func (p *planner) pickStandbyFirst(sv *servicePlan, m *spec.VolumeMove) int {
	if len(p.s.volumes.standbys) > 0 {
		only := sv.only
		sv.only = func(i int) bool { return p.s.volumes.standbyOn(p.nodes[i].ID, m) != nil && only(i) }
		i, _ := p.pick(sv)
		sv.only = only
		if i >= 0 {
			return i
		}
	}
	i, _ := p.pick(sv)
	return i
}
