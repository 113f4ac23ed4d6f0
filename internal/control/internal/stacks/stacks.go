// Package stacks answers the calls that let a stack be rolled back. Clients make the changes themselves, so each is
// checked and audited as in a deploy.
package stacks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Stacks answers NoteDeploy and ShowFormerDeploy.
type Stacks struct{ h *leader.Host }

// New returns Stacks.
func New(h *leader.Host) *Stacks { return &Stacks{h} }

// NoteDeploy stores a step of a stack's deploy or rollback.
func (s *Stacks) NoteDeploy(ctx context.Context, req *shoalv1.NoteDeployRequest) (*shoalv1.NoteDeployResponse, error) {
	cmd := &state.NoteDeploy{Stack: req.GetStack(), Rollback: req.GetRollback()}
	var needed bool
	switch req.GetStep() {
	case api.DeployBegin:
		return s.begin(ctx, req)
	case api.DeployEnd:
		cmd.End = true
		s.h.Read(func(st *state.State) { needed = st.Deploys().AwaitsEnd(cmd.Stack, cmd.Rollback) })
	case api.DeployForget:
		cmd.Forget, needed = true, s.hasRecord(cmd.Stack)
	default:
		return nil, leader.Invalid(fmt.Errorf("step %.20q of a deploy: use %s, %s or %s",
			req.GetStep(), api.DeployBegin, api.DeployEnd, api.DeployForget))
	}
	if !needed {
		return &shoalv1.NoteDeployResponse{}, nil
	}
	_, err := s.h.Propose(ctx, state.Command{NoteDeploy: cmd})
	return &shoalv1.NoteDeployResponse{}, err
}

func (s *Stacks) begin(ctx context.Context, req *shoalv1.NoteDeployRequest) (*shoalv1.NoteDeployResponse, error) {
	cmd := &state.NoteDeploy{
		Stack: req.GetStack(), Rollback: req.GetRollback(), Version: req.GetVersion(), Now: time.Now().UnixMilli(),
		Services: req.GetServices(), Pruned: req.GetPruned(), Secrets: req.GetSecrets(), Configs: req.GetConfigs(),
	}
	for _, n := range req.GetNeeds() {
		cmd.Needs = append(cmd.Needs, state.DeployNeed{Service: n.GetService(), On: n.GetOn(), Condition: n.GetCondition()})
	}
	if _, err := s.h.Propose(ctx, state.Command{NoteDeploy: cmd}); err != nil {
		return nil, err
	}
	resp := &shoalv1.NoteDeployResponse{}
	if !s.hasRecord(cmd.Stack) {
		resp.Warning = fmt.Sprintf("the services that it changes have more than %d MiB of settings", state.MaxDeployRecord>>20)
	}
	return resp, nil
}

func (s *Stacks) hasRecord(stack string) bool {
	var version uint64
	s.h.Read(func(st *state.State) { _, version = st.Deploys().WayBack(stack) })
	return version != 0
}

// ShowFormerDeploy returns what a rollback of a stack restores, without the data of secrets and configs.
func (s *Stacks) ShowFormerDeploy(_ context.Context, req *shoalv1.ShowFormerDeployRequest) (*shoalv1.ShowFormerDeployResponse, error) {
	var resp *shoalv1.ShowFormerDeployResponse
	err := s.h.Answer(func(st *state.State) error {
		if f, version := st.Deploys().WayBack(req.GetStack()); f != nil && !f.Empty {
			resp = shown(st, f)
			resp.Stack, resp.Version = req.GetStack(), version
		}
		return nil
	})
	if err == nil && resp == nil {
		err = connect.NewError(connect.CodeNotFound, fmt.Errorf("stack %.80s has no former deploy to return to: its last "+
			"deploy was its first, or was made by Docker's client or an older Shoal: deploy the former files instead", req.GetStack()))
	}
	return resp, err
}

// shown returns a record in terms of what exists now.
func shown(st *state.State, f *state.FormerDeploy) *shoalv1.ShowFormerDeployResponse {
	out := &shoalv1.ShowFormerDeployResponse{UntilMs: f.Until, Added: f.Added}
	for _, sp := range f.Services {
		sp = sp.Clone()
		for i, a := range sp.Networks {
			id := networkNow(st, a.Network, f.Networks[a.Network])
			sp.Networks[i].Network = cmp.Or(id, f.Networks[a.Network])
			if id == "" && !slices.Contains(out.GetLostNetworks(), sp.Networks[i].Network) {
				out.LostNetworks = append(out.LostNetworks, sp.Networks[i].Network)
			}
		}
		out.Services = append(out.Services, api.ServiceSpec(sp))
	}
	for _, b := range f.Blobs {
		kept, _ := st.Blob(b.Kind, b.ID)
		out.Blobs = append(out.Blobs, api.Blob(spec.Blob{ID: kept.ID, Kind: b.Kind, Name: b.Name, Labels: b.Labels}))
	}
	for _, n := range f.Needs {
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
