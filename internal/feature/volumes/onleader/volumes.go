// Package onleader takes the nodes' lists of volumes, hands out the steps of moves, and renews leases.
package onleader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/feature/volumes/onleader/backups"
	"github.com/shoalnet/shoal/internal/feature/volumes/onleader/leases"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Volumes answers the calls about volumes, and keeps the leases of single writers.
type Volumes struct {
	h        *leader.Host
	cfg      Config
	moving   moveProgress
	leases   *leases.Keeper
	term     uint64
	standbys standbys
}

var _ interface {
	leader.Beginner
	leader.Runner
	leader.Amender
} = (*Volumes)(nil)

// Config is what Volumes needs besides its host.
type Config struct {
	// Confirm asks the voters whether this manager still leads in a term.
	Confirm func(term uint64) bool
	// StoreFetches takes what a node's request says of images.
	StoreFetches func(context.Context, *shoalv1.SyncVolumesRequest) error
}

// New returns Volumes.
func New(h *leader.Host, cfg Config) *Volumes {
	keeper := leases.New(leases.Config{Read: h.Read, Propose: h.Propose, Confirm: cfg.Confirm, Log: h.Log})
	s := &Volumes{h: h, cfg: cfg, leases: keeper}
	s.standbys.begin()
	return s
}

// syncWait is how long SyncVolumes waits for a change. It is also how often a move's progress arrives.
const syncWait = 500 * time.Millisecond

// moveProgress has how many bytes the targets of active moves have copied. It isn't in the log.
type moveProgress struct {
	mu sync.Mutex
	of map[string]*shoalv1.SyncVolumesRequest_Step // by the move's ID
}

// Note keeps the steps of the moves that a node is the target of, and forgets those of moves that have ended.
func (p *moveProgress) note(moves []spec.VolumeMove, node string, steps []*shoalv1.SyncVolumesRequest_Step) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[string]*shoalv1.SyncVolumesRequest_Step{}
	}
	target := map[string]string{}
	for _, m := range moves {
		target[m.ID] = m.To
	}
	maps.DeleteFunc(p.of, func(id string, _ *shoalv1.SyncVolumesRequest_Step) bool { return target[id] == "" })
	for _, step := range steps {
		if target[step.GetMove()] == node {
			p.of[step.Move] = &shoalv1.SyncVolumesRequest_Step{CopiedBytes: max(step.CopiedBytes, 0), TotalBytes: max(step.TotalBytes, 0)}
		}
	}
}

func (p *moveProgress) bytes(id string) (copied, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of[id].GetCopiedBytes(), p.of[id].GetTotalBytes()
}

func (s *Volumes) moveInfo(st *state.State, m spec.VolumeMove) *shoalv1.VolumeMove {
	name := func(id string) string {
		if n, ok := st.NodeByID(id); ok {
			return n.Name
		}
		return id
	}
	out := &shoalv1.VolumeMove{Id: m.ID, Volumes: m.Volumes, From: m.From, To: m.To, FromName: name(m.From), ToName: name(m.To),
		Phase: m.Phase, Drain: m.Drain, Leftover: m.Leftover, Message: m.Message, ChangedMs: m.Changed,
		Standby: m.Standby, Failover: m.Failover, Lossless: m.Lossless, FromDown: st.Away(m.From) != ""}
	out.CopiedBytes, out.TotalBytes = s.moving.bytes(m.ID)
	if m.Active() {
		wait := st.Data().MoveWait(m)
		out.WaitsFor, out.Stalled = wait.Text, wait.Stalled
	}
	return out
}

func wireCopies(copies []state.VolumeCopy) (out []*shoalv1.VolumeCopy) {
	for _, c := range copies {
		out = append(out, &shoalv1.VolumeCopy{Name: c.Name, Node: c.Node, NodeName: c.NodeName, Empty: c.Empty, Mounted: c.Mounted,
			Writers: c.Writers, Stack: c.Stack, Lost: c.Lost, Home: c.Home, Away: c.Away, Writing: c.Writing})
	}
	return out
}

// ListVolumes tells where the volumes are, what is being moved, and what needs attention.
func (s *Volumes) ListVolumes(_ context.Context, req *shoalv1.ListVolumesRequest) (*shoalv1.ListVolumesResponse, error) {
	return leader.ReadList(s.h, req, s.List)
}

// List is ListVolumes for a state.
func (s *Volumes) List(st *state.State, req *shoalv1.ListVolumesRequest) (*shoalv1.ListVolumesResponse, error) {
	resp := &shoalv1.ListVolumesResponse{}
	resp.Tracked = st.VolumesIndex("") > 0
	standbys, late := s.standbys.list(st)
	saved, failed := backups.List(st)
	if req.Copies {
		resp.Copies = wireCopies(st.VolumeCopies())
	}
	if req.GetCopies() || req.GetSafety() {
		resp.Standbys, resp.Backups = standbys, saved
	}
	for _, m := range st.Moves() {
		resp.Moves = append(resp.Moves, s.moveInfo(st, m))
	}
	for _, w := range slices.Concat(st.VolumeWarnings(), late, failed) {
		resp.Warnings = append(resp.Warnings, &shoalv1.VolumeWarning{Kind: w.Kind, Volume: w.Volume, Service: w.Service,
			Slot: int32(w.Slot), Node: w.Node, Message: w.Message, Hint: w.Hint})
	}
	if req.Drain == "" {
		return resp, nil
	}
	for _, q := range st.Data().Queued(req.Drain, time.Now().UnixMilli()) {
		resp.Queued = append(resp.Queued, &shoalv1.ListVolumesResponse_Queued{Service: q.Service, Replicas: int32(q.Replicas),
			WaitsFor: q.Wait.Text, Stalled: q.Wait.Stalled, PatienceMs: q.Patience.Milliseconds()})
	}
	drained, err := st.DrainOf(req.Drain)
	for _, d := range drained {
		resp.Drained = append(resp.Drained, &shoalv1.ListVolumesResponse_Drained{Task: d.Task, Service: d.Service,
			Volume: d.Volume, Outcome: d.Outcome, Message: d.Message})
	}
	return resp, err
}

// MoveVolume begins or cancels the move of a volume.
func (s *Volumes) MoveVolume(ctx context.Context, r *shoalv1.MoveVolumeRequest) (*shoalv1.MoveVolumeResponse, error) {
	if r.GetGiveUp() && spec.IsDirectory(r.GetName()) {
		r.Name = path.Clean(r.GetName())
	} else if err := spec.ValidateVolumeName(r.Name); err != nil {
		return nil, leader.Invalid(err)
	}
	if r.GetGiveUp() && (r.GetFrom() == "" || r.GetTo() != "" || r.GetCancel()) {
		return nil, leader.Invalid(errors.New("giving a volume up takes only its name and its node"))
	}
	if other := r.GetGiveUp() || r.GetCancel() || r.GetTo() != ""; other && r.GetFailover() != "" {
		return nil, leader.Invalid(errors.New("a failover takes only the volume's name and its standby"))
	}
	if plain := !r.GetGiveUp() && r.GetFailover() == ""; plain && r.Cancel != (r.To == "") {
		return nil, leader.Invalid(errors.New("move of a volume: either name the node to move it to, or cancel the move"))
	}
	res, err := s.h.Propose(ctx, state.Command{MoveVolume: &state.MoveVolume{ID: leader.RequestID(r.Id, rpc.Incoming(ctx)),
		Name: r.Name, From: r.From, To: r.To, Cancel: r.Cancel, GiveUp: r.GetGiveUp(), Failover: r.GetFailover(), Now: time.Now().UnixMilli()}})
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.MoveVolumeResponse{}
	s.h.Read(func(st *state.State) { resp.Move = s.moveInfo(st, *res.Move) })
	return resp, nil
}

// SyncVolumes takes a node's list of volumes and the steps of its moves, and returns the moves that it has a part in.
func (s *Volumes) SyncVolumes(ctx context.Context, r *shoalv1.SyncVolumesRequest) (*shoalv1.SyncVolumesResponse, error) {
	if err := s.reportVolumes(ctx, r); err != nil {
		return nil, err
	}
	if err := s.cfg.StoreFetches(ctx, r); err != nil {
		return nil, err
	}
	limit := time.NewTimer(syncWait)
	defer limit.Stop()
	for wait := r.Wait; ; {
		changed := s.h.Changed()
		resp := &shoalv1.SyncVolumesResponse{}
		err := s.h.Answer(func(st *state.State) error {
			resp.Index, resp.Changed = st.Index(), st.VolumesIndex(r.Node)
			if wait = wait && resp.Changed <= r.Index; wait {
				return nil
			}
			answerNeeds(st.Data(), r, resp)
			s.standbys.tell(st, r.GetNode(), resp)
			for _, m := range st.Moves() {
				if m.Leftover == r.Node || m.Active() && (m.From == r.Node || m.To == r.Node) {
					resp.Moves = append(resp.Moves, s.moveInfo(st, m))
				}
				for _, c := range st.MoveImages(m, r.Node) {
					resp.Images = append(resp.Images, &shoalv1.SyncVolumesResponse_Image{Move: m.ID, Name: c.Image, Pull: c.Pull, RegistryAuth: c.RegistryAuth})
				}
			}
			return nil
		})
		if err != nil || !wait {
			return resp, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-limit.C:
			wait = false
		case <-changed:
		}
	}
}

// answerNeeds tells a node which volumes to guard and which images to get, and answers its questions.
func answerNeeds(data state.Data, r *shoalv1.SyncVolumesRequest, resp *shoalv1.SyncVolumesResponse) {
	if r.GetNeeds() {
		resp.Needed = data.Needed(r.GetNode(), r.GetLocate()...)
	}
	if r.GetLeaving() {
		resp.AtStake = data.AtStake(r.GetNode())
	}
	if resp.Located = wireCopies(data.Copies(r.GetLocate())); r.GetNeeds() || len(r.GetLocate()) > 0 {
		return
	}
	for _, f := range data.Fetches(r.GetNode()) {
		resp.Fetches = append(resp.Fetches,
			&shoalv1.SyncVolumesResponse_Image{Move: f.Task, Name: f.Image, Pull: f.Pull, RegistryAuth: f.RegistryAuth})
	}
	for _, g := range data.Guards(r.GetNode()) {
		resp.Guards = append(resp.Guards, &shoalv1.SyncVolumesResponse_Guard{Name: g.Name, Idle: g.Idle})
	}
}

// reportVolumes proposes what is new in a node's request.
func (s *Volumes) reportVolumes(ctx context.Context, r *shoalv1.SyncVolumesRequest) error {
	if len(r.Volumes) > state.MaxNodeVolumes || max(len(r.Steps), len(r.GetLocate()), len(r.GetStandbys())) > state.MaxNodeVolumes {
		return leader.Invalid(fmt.Errorf("a node may report %d volumes at most", state.MaxNodeVolumes))
	}
	cmd := &state.ReportVolumes{Node: r.Node, Index: r.Index, Now: time.Now().UnixMilli()}
	err := s.h.Answer(func(st *state.State) error {
		if st.RoleOf(r.Node) == "" {
			return &state.NotFoundError{Kind: "node", Ref: r.Node}
		}
		if st.VolumesIndex(r.Node) == 0 {
			return nil
		}
		if r.Listed {
			var list []state.FoundVolume
			for _, v := range r.Volumes {
				list = append(list, state.FoundVolume{
					Name: v.GetName(), Empty: v.GetEmpty(), Mounted: v.GetMounted(), Created: v.GetCreatedMs(),
					Stack: leader.Clip(v.GetStack(), leader.MaxWord), Lost: v.GetLost(), Imported: v.GetImported(),
				})
			}
			cmd.Found, cmd.Gone = st.VolumeNews(r.Node, r.Index, list)
		}
		s.standbys.hear(st, r)
		s.moving.note(st.Moves(), r.Node, r.Steps)
		for _, w := range r.Steps {
			step := state.MoveStep{Move: w.GetMove(), Result: w.GetResult(), Message: leader.Cut(w.GetMessage(), leader.MaxSaid)}
			if st.ExpectsStep(r.Node, step) && !slices.ContainsFunc(cmd.Steps, func(o state.MoveStep) bool { return o.Move == step.Move }) {
				cmd.Steps = append(cmd.Steps, step)
			}
		}
		return nil
	})
	if err == nil && len(r.Steps) > 0 {
		s.h.Reports.TellNews() // of the copied bytes
	}
	if err != nil || len(cmd.Found)+len(cmd.Gone)+len(cmd.Steps) == 0 {
		return err
	}
	if err := s.h.Reports.Spend(ctx, r.Node); err != nil {
		return err
	}
	_, err = s.h.Propose(ctx, state.Command{ReportVolumes: cmd})
	return err
}

// Amend returns a node with the volume plugins of its report.
func (s *Volumes) Amend(n spec.Node, r *shoalv1.ReportRequest) spec.Node {
	names := r.GetVolumePlugins()
	n.VolumePlugins = nil
	for _, name := range names[:min(len(names), spec.MaxVolumePlugins)] {
		if name != "" && spec.ValidateVolumeDriver(name) == nil {
			n.VolumePlugins = append(n.VolumePlugins, name)
		}
	}
	return n
}
