package onleader

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	planEvery = 250 * time.Millisecond
	// replaceAfter is how long a standby's node may be down, or unable to store, until another node takes over.
	replaceAfter = 10 * time.Second
	// avoidFor is how long a node that couldn't store a volume gets no standby of it.
	avoidFor = 10 * time.Minute
	// lateAfter is how much older than its setting a copy gets until doctor says so. An agent's restart takes less.
	lateAfter = 15 * time.Second
	// A failover is automatic only if the copy is at most maxAutoLoss older than its setting and the lease allow.
	maxAutoLoss   = 5 * time.Minute
	failoverRetry = 30 * time.Second
)

// standbys has what the leader knows of standbys beside the state.
type standbys struct {
	mu      sync.Mutex
	heard   map[string]heard        // by the standby's ID
	down    map[string]time.Time    // since when, by the node's ID
	avoided map[[2]string]time.Time // until when, by node and volume
	tried   map[string]time.Time    // the last automatic failover, by the standby's ID
	met     map[string]bool         // the nodes that have reported, by ID
	index   uint64                  // of the state that told has
	told    map[string]*shoalv1.SyncVolumesResponse
}

type heard struct {
	report   *shoalv1.StandbyReport
	at       time.Time
	troubled time.Time // since when its rounds fail
}

func (k *standbys) begin() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.heard, k.down, k.avoided = map[string]heard{}, map[string]time.Time{}, map[[2]string]time.Time{}
	k.tried, k.met, k.told = map[string]time.Time{}, map[string]bool{}, nil
}

// now returns a standby's report with its present age, or nil. k.mu is held.
func (k *standbys) now(id string) *shoalv1.StandbyReport {
	h, ok := k.heard[id]
	if !ok {
		return nil
	}
	r := proto.CloneOf(h.report)
	if r.AgeMs != nil {
		r.AgeMs = new(r.GetAgeMs() + time.Since(h.at).Milliseconds())
	}
	return r
}

// hear takes a node's reports, except its first.
func (k *standbys) hear(st *state.State, r *shoalv1.SyncVolumesRequest) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(r.GetStandbys()) > 0 && !k.met[r.GetNode()] { // the request may have waited for this leader, so its ages are too low
		k.met[r.GetNode()] = true
		return
	}
	own := k.toldTo(st, r.GetNode()).GetStandbys()
	for _, report := range r.GetStandbys() {
		if !slices.ContainsFunc(own, func(sb *shoalv1.Standby) bool { return sb.GetId() == report.GetId() && sb.GetTo() == r.GetNode() }) {
			continue
		}
		h := heard{report: report, at: time.Now()}
		report.Trouble = leader.Cut(report.GetTrouble(), leader.MaxSaid)
		if report.GetTrouble() != "" {
			h.troubled = cmp.Or(k.heard[report.GetId()].troubled, h.at)
		}
		k.heard[report.GetId()] = h
	}
}

// tell adds a node's standbys and their images to an answer.
func (k *standbys) tell(st *state.State, node string, resp *shoalv1.SyncVolumesResponse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	own := k.toldTo(st, node)
	resp.Era, resp.Standbys, resp.Images = st.Era(), own.GetStandbys(), append(resp.Images, own.GetImages()...)
}

// toldTo returns what a node gets, which the caller must not change. k.mu is held.
func (k *standbys) toldTo(st *state.State, node string) *shoalv1.SyncVolumesResponse {
	if !st.HasStandbys() {
		return nil
	}
	if k.told != nil && k.index == st.Index() {
		return k.told[node]
	}
	k.index, k.told = st.Index(), map[string]*shoalv1.SyncVolumesResponse{}
	eachStandby(st, st.StandbyPlan(), func(w *shoalv1.Standby, g *state.Guarded) {
		for _, id := range slices.Compact([]string{w.GetFrom(), w.GetTo()}) {
			k.told[id] = cmp.Or(k.told[id], &shoalv1.SyncVolumesResponse{})
			k.told[id].Standbys = append(k.told[id].Standbys, w)
		}
		for _, c := range g.Images() {
			k.told[w.GetTo()].Images = append(k.told[w.GetTo()].Images,
				&shoalv1.SyncVolumesResponse_Image{Move: w.GetId(), Name: c.Image, Pull: c.Pull, RegistryAuth: c.RegistryAuth})
		}
	})
	return k.told[node]
}

// eachStandby calls do with each standby, without its report. One that isn't kept up has an empty group.
func eachStandby(st *state.State, plan state.StandbyPlan, do func(*shoalv1.Standby, *state.Guarded)) {
	for _, g := range append(slices.Clone(plan.Groups), &state.Guarded{Standbys: plan.Others}) {
		for _, sb := range g.Standbys {
			to, _ := st.NodeByID(sb.To)
			do(&shoalv1.Standby{
				Id: sb.ID, Volumes: sb.Volumes, From: sb.From, To: sb.To, FromName: st.SourceName(sb), ToName: to.Name, Ready: sb.Ready,
				EveryMs: g.Every.Milliseconds(), Renewed: sb.Renewed, FromAway: st.Away(sb.From), ToAway: st.Away(sb.To),
			}, g)
		}
	}
}

// list returns all standbys, and the warnings about them.
func (k *standbys) list(st *state.State) (all []*shoalv1.Standby, warnings []state.VolumeWarning) {
	plan := st.StandbyPlan()
	k.mu.Lock()
	defer k.mu.Unlock()
	eachStandby(st, plan, func(w *shoalv1.Standby, _ *state.Guarded) {
		w.Report = k.now(w.GetId())
		all = append(all, w)
	})
	return all, plan.Warnings(func(g *state.Guarded) (why, hint string) { return k.late(st, g) })
}

// freshest returns the group's standby with the newest copy, and its age. It returns nil if it knows of none. k.mu is held.
func (k *standbys) freshest(st *state.State, g *state.Guarded) (best *spec.Standby, age time.Duration) {
	for i, sb := range g.Standbys {
		r := k.now(sb.ID)
		if r == nil || r.AgeMs == nil || st.Away(sb.To) != "" {
			continue
		}
		if own := time.Duration(r.GetAgeMs()) * time.Millisecond; best == nil || own < age {
			best, age = &g.Standbys[i], own
		}
	}
	return best, age
}

// late says why a group has no copy that is new enough. A first copy that is being made is no reason. k.mu is held.
func (k *standbys) late(st *state.State, g *state.Guarded) (why, hint string) {
	const seeNode = "see 'shoal doctor' on both nodes"
	best, age := k.freshest(st, g)
	if best != nil {
		if age <= g.Every+lateAfter {
			return "", ""
		}
		to, _ := st.NodeByID(best.To)
		trouble := cmp.Or(k.heard[best.ID].report.GetTrouble(), "the present round takes long")
		return fmt.Sprintf("the standby of volume %s on %s is %s old, and not %s: %s", g.Named, to.Name, age.Round(time.Second), g.Every, trouble),
			seeNode + ", or allow an older copy with " + advice.SlowStandby.For(g.Named)
	}
	if last := len(g.Standbys) - 1; last >= 0 {
		sb := g.Standbys[last]
		to, _ := st.NodeByID(sb.To)
		switch h, away := k.heard[sb.ID], st.Away(sb.To); {
		case away != "":
			return fmt.Sprintf("the standby of volume %s is on %s, which %s", g.Named, to.Name, away), "bring it back, or add a node"
		case !h.troubled.IsZero() && time.Since(h.troubled) > lateAfter/3:
			return fmt.Sprintf("volume %s has no standby, because the first copy to %s fails: %s", g.Named, to.Name, h.report.GetTrouble()), seeNode
		}
	}
	return "", ""
}

// keepStandbys gives volumes their standbys, and begins automatic failovers.
func (s *Volumes) keepStandbys(ctx context.Context) {
	for wait := planEvery; sleep.For(ctx, wait); {
		var commands []state.Command
		began := time.Now()
		s.h.Read(func(st *state.State) { commands = s.standbys.plan(st) })
		wait = max(planEvery, 50*time.Since(began)) // in a large cluster
		for _, c := range commands {
			if _, err := s.h.Propose(ctx, c); err != nil && c.MoveVolume != nil {
				s.h.Log.Warn("can't begin an automatic failover", "volume", c.MoveVolume.Name, "error", err)
			}
		}
	}
}

func (k *standbys) plan(st *state.State) (commands []state.Command) {
	plan := st.StandbyPlan()
	k.mu.Lock()
	defer k.mu.Unlock()
	changes := k.takeReports(st)
	if len(changes) == 0 {
		changes = plan.Changes(func(node, volume string) bool {
			since, isDown := k.down[node]
			return isDown && time.Since(since) > replaceAfter || time.Now().Before(k.avoided[[2]string{node, volume}])
		})
	}
	for _, c := range changes {
		c.Standby.ID = cmp.Or(c.Standby.ID, spec.NewID())
		commands = append(commands, state.Command{ChangeStandby: &c})
	}
	for _, g := range plan.Groups {
		sb, age := k.freshest(st, g)
		if sb == nil || age > g.Every+g.Lease().ReplaceAfter()+maxAutoLoss {
			continue
		}
		if time.Since(k.tried[sb.ID]) > failoverRetry && plan.NeedsFailover(g) {
			k.tried[sb.ID] = time.Now()
			move := &state.MoveVolume{ID: spec.NewID(), Name: g.Named, Failover: sb.ID, Now: time.Now().UnixMilli()}
			commands = append(commands, state.Command{MoveVolume: move})
		}
	}
	return commands
}

// takeReports returns what the state has to learn from the reports, and notes the nodes' troubles. k.mu is held.
func (k *standbys) takeReports(st *state.State) (changes []state.ChangeStandby) {
	exists, down := map[string]bool{}, map[string]time.Time{}
	for _, sb := range st.Standbys() {
		exists[sb.ID] = true
		if st.Away(sb.To) != "" {
			down[sb.To] = cmp.Or(k.down[sb.To], time.Now())
		}
		h, ok := k.heard[sb.ID]
		if !ok {
			continue
		}
		for _, name := range sb.Volumes {
			if h.report.GetCantStore() && time.Since(h.troubled) > replaceAfter {
				k.avoided[[2]string{sb.To, name}] = time.Now().Add(avoidFor)
			}
		}
		next := sb
		next.Ready, next.Refused = h.report.AgeMs != nil, ""
		if h.report.GetRefused() && h.report.GetRenewed() == sb.Renewed {
			next.Refused = h.report.GetTrouble()
		}
		if next.Ready != sb.Ready || next.Refused != sb.Refused {
			changes = append(changes, state.ChangeStandby{Standby: next})
		}
	}
	k.down = down
	maps.DeleteFunc(k.heard, func(id string, _ heard) bool { return !exists[id] })
	maps.DeleteFunc(k.tried, func(id string, _ time.Time) bool { return !exists[id] })
	maps.DeleteFunc(k.avoided, func(_ [2]string, until time.Time) bool { return time.Now().After(until) })
	return changes
}
