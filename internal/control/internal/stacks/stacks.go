// Package stacks keeps the histories of stacks. Clients make the changes themselves, so each is
// checked and audited as in a deploy.
package stacks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Stacks answers the calls about the histories of stacks.
type Stacks struct{ h *leader.Host }

// New returns Stacks.
func New(h *leader.Host) *Stacks { return &Stacks{h} }

// judgeEvery is how often the leader looks at the deploys that no client waits for.
const judgeEvery = time.Second

// Lead closes the deploys whose services run well, or have failed.
func (s *Stacks) Lead(ctx context.Context) {
	for beat := 1; sleep.Beat(ctx, judgeEvery); beat++ {
		if beat%sweepEvery == 0 {
			s.sweep(ctx)
		}
		var stacks []string
		s.h.Read(func(st *state.State) { stacks = st.Histories().Unjudged() })
		for _, stack := range stacks {
			s.judge(ctx, stack, false)
		}
	}
}

// The service of a single command goes oneOffLife after that has ended, if its client hasn't removed it.
const (
	oneOffLife = 10 * time.Minute
	sweepEvery = 60 // beats
)

func (s *Stacks) sweep(ctx context.Context) {
	var left []string
	s.h.Read(func(st *state.State) { left = st.LeftOneOffs(time.Now().Add(-oneOffLife).UnixMilli()) })
	for _, id := range left {
		_, _ = s.h.Propose(ctx, state.Command{RemoveService: &state.RemoveService{Ref: id}}) // or the next sweep does
	}
}

func (s *Stacks) judge(ctx context.Context, stack string, hurry bool) {
	var cmd *state.ChangeHistory
	s.h.Read(func(st *state.State) { cmd = st.Histories().Judge(stack, time.Now().UnixMilli(), hurry) })
	if cmd != nil {
		_, _ = s.h.Propose(ctx, state.Command{ChangeHistory: cmd}) // or the next round judges it again
	}
}

// NoteDeploy stores a step of a stack's deploy or rollback.
func (s *Stacks) NoteDeploy(ctx context.Context, req *shoalv1.NoteDeployRequest) (*shoalv1.NoteDeployResponse, error) {
	cmd := state.Command{ChangeHistory: &state.ChangeHistory{Stack: req.GetStack(), Now: time.Now().UnixMilli()}}
	switch c := cmd.ChangeHistory; req.GetStep() {
	case api.DeployOpen:
		return s.open(ctx, req, c)
	case api.DeployClose:
		if !slices.Contains([]string{spec.DeploySucceeded, spec.DeployFailed, spec.DeployDetached}, req.GetOutcome()) || req.GetNumber() < 1 {
			return nil, leader.Invalid(errors.New("the end of a deploy needs its number, and the outcome succeeded, failed or detached"))
		}
		c.Close, c.Outcome, c.Made = int(req.GetNumber()), req.GetOutcome(), req.GetMade()
		c.Reason = leader.Cut(req.GetReason(), leader.MaxSaid)
	case api.DeployForget:
		c.Forget = true
		if s.h.Level() < levels.V1_2 {
			cmd = state.Command{NoteDeploy: &state.NoteDeploy{Stack: req.GetStack(), Forget: true}}
		} else if !s.hasHistory(req.GetStack()) {
			return &shoalv1.NoteDeployResponse{}, nil
		}
	default:
		return nil, leader.Invalid(fmt.Errorf("the managers don't know the step %.20q of a deploy: upgrade this client", req.GetStep()))
	}
	_, err := s.h.Propose(ctx, cmd)
	return &shoalv1.NoteDeployResponse{}, err
}

func (s *Stacks) hasHistory(stack string) (has bool) {
	s.h.Read(func(st *state.State) { has = st.Histories().Of(stack) != nil })
	return has
}

func (s *Stacks) open(ctx context.Context, req *shoalv1.NoteDeployRequest, c *state.ChangeHistory) (*shoalv1.NoteDeployResponse, error) {
	c.Kind, c.Version = spec.DeployFiles, req.GetVersion()
	if a := leader.ActOf(ctx); a != nil {
		c.Author = a.Entry.User
	}
	for _, n := range req.GetNeeds() {
		c.Needs = append(c.Needs, state.DeployNeed{Service: n.GetService(), On: n.GetOn(), Condition: n.GetCondition()})
	}
	if r, repeated := leader.FirstResult(ctx); repeated {
		return &shoalv1.NoteDeployResponse{Number: int32(r.Deploy), Stale: r.Stale}, leader.AsError(r.Err)
	}
	var needless bool
	err := s.h.Answer(func(st *state.State) error {
		hs := st.Histories()
		h := hs.Of(c.Stack)
		settled := h != nil && h.Version == req.GetVersion() && h.Last().RanWell()
		needless = settled && req.GetIdle()
		if !req.GetRollback() {
			return nil
		}
		w, err := hs.WayBack(c.Stack, int(req.GetTo()), c.Now)
		if err == nil {
			c.Kind, c.To, c.Chosen, c.Needs = spec.DeployRollback, w.To.Number, req.GetTo() != 0, w.To.Needs
		}
		return err
	})
	if err != nil || needless {
		return &shoalv1.NoteDeployResponse{}, err
	}
	if !req.GetRollback() { // which has chosen its goal by the outcome so far
		s.judge(leader.Unattributed(ctx), c.Stack, true)
	}
	r, err := s.h.Propose(ctx, state.Command{ChangeHistory: c})
	return &shoalv1.NoteDeployResponse{Number: int32(r.Deploy), Stale: r.Stale}, err
}

// ListDeploys returns the history of a stack, which may be empty.
func (s *Stacks) ListDeploys(_ context.Context, req *shoalv1.ListDeploysRequest) (*shoalv1.ListDeploysResponse, error) {
	resp := &shoalv1.ListDeploysResponse{Stack: req.GetStack()}
	return resp, s.h.Answer(func(st *state.State) error {
		h := st.Histories().Of(req.GetStack())
		if h == nil {
			return nil
		}
		resp.Version = h.Version
		if req.GetLast() {
			resp.Deploys = []*shoalv1.Deploy{summary(h.Last())}
			return nil
		}
		for _, d := range h.Deploys {
			out := summary(d)
			out.Changed, out.Images = slices.Sorted(maps.Keys(d.Undo)), map[string]string{}
			out.Changed = append(out.Changed, slices.Sorted(maps.Keys(d.UndoBlobs))...)
			for name, key := range d.Services {
				out.Images[name] = h.Spec(key).Task.Image
			}
			resp.Deploys = append(resp.Deploys, out)
		}
		for id, name := range h.Networks {
			resp.Networks = append(resp.Networks, cmp.Or(networkNow(st, id, name), id))
		}
		slices.Sort(resp.GetNetworks())
		return nil
	})
}

func summary(d *state.Deploy) *shoalv1.Deploy {
	out := &shoalv1.Deploy{
		Number: int32(d.Number), Kind: d.Kind, To: int32(d.To), Author: d.Author, BeganMs: d.Began, EndedMs: d.Ended,
		Outcome: d.Outcome, Reason: d.Reason, Recovered: d.Recovered,
	}
	if d.Outcome == spec.DeployDetached {
		out.Outcome = spec.DeployRunning
	}
	return out
}

// ShowFormerDeploy returns what a rollback of a stack restores, without the data of secrets and configs.
func (s *Stacks) ShowFormerDeploy(_ context.Context, req *shoalv1.ShowFormerDeployRequest) (*shoalv1.ShowFormerDeployResponse, error) {
	var resp *shoalv1.ShowFormerDeployResponse
	err := s.h.Answer(func(st *state.State) error {
		w, err := st.Histories().WayBack(req.GetStack(), int(req.GetTo()), time.Now().UnixMilli())
		if err == nil {
			resp = shown(st, st.Histories().Of(req.GetStack()), w)
		}
		return err
	})
	return resp, err
}

// shown returns a way back in terms of what exists now.
func shown(st *state.State, h *state.History, w state.WayBack) *shoalv1.ShowFormerDeployResponse {
	out := &shoalv1.ShowFormerDeployResponse{Stack: h.Stack, Version: h.Version, UntilMs: w.Until, Added: w.Removed, Deploy: summary(w.To)}
	for _, sp := range w.Services {
		sp = sp.Clone()
		for i, a := range sp.Networks {
			id := networkNow(st, a.Network, h.Networks[a.Network])
			sp.Networks[i].Network = cmp.Or(id, h.Networks[a.Network])
			if id == "" && !slices.Contains(out.GetLostNetworks(), sp.Networks[i].Network) {
				out.LostNetworks = append(out.LostNetworks, sp.Networks[i].Network)
			}
		}
		out.Services = append(out.Services, api.ServiceSpec(sp))
	}
	for _, b := range w.Blobs {
		kept, _ := st.Blob(b.Kind, b.ID)
		out.Blobs = append(out.Blobs, api.Blob(spec.Blob{ID: kept.ID, Kind: b.Kind, Name: b.Name, Labels: b.Labels}))
	}
	for _, n := range w.To.Needs {
		out.Needs = append(out.Needs, &shoalv1.DeployNeed{Service: n.Service, On: n.On, Condition: n.Condition})
	}
	return out
}

// networkNow returns the ID of a network, or of its successor with the same name, or "".
func networkNow(st *state.State, id, name string) string {
	for _, ref := range []string{id, name} {
		if n, err := st.Network(ref); err == nil && n.Name == name {
			return n.ID
		}
	}
	return ""
}
