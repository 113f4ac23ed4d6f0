// Package drafts tries the changes of a deploy on a copy of the state.
package drafts

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control/internal/blobs"
	"github.com/shoalnet/shoal/internal/control/internal/networks"
	"github.com/shoalnet/shoal/internal/control/internal/services"
	usersleader "github.com/shoalnet/shoal/internal/feature/users/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Config is what Drafts needs besides its host.
type Config struct {
	Users      *usersleader.Users
	Services   *services.Services
	HostRoutes func() []netip.Prefix
	// Allowed refuses a command that needs a higher feature level, or returns the level to judge it by.
	Allowed func(state.Command) (int, error)
}

// Drafts answers CheckChanges.
type Drafts struct {
	h   *leader.Host
	cfg Config
}

// New returns Drafts.
func New(h *leader.Host, cfg Config) *Drafts { return &Drafts{h, cfg} }

// CheckChanges applies changes to a copy of the state, by the rules that the log would apply.
func (s *Drafts) CheckChanges(ctx context.Context, req *shoalv1.CheckChangesRequest) (*shoalv1.CheckChangesResponse, error) {
	var draft state.Draft
	if err := s.h.Answer(func(st *state.State) (err error) { draft, err = st.Draft(); return err }); err != nil {
		return nil, err
	}
	st, err := draft.State()
	if err != nil {
		return nil, leader.Error(err)
	}
	resp := &shoalv1.CheckChangesResponse{}
	quota := usersleader.NewQuotaCheck(st, leader.UserOf(ctx))
	for _, ch := range req.Changes {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		result := &shoalv1.CheckChangesResponse_Result{}
		var private []state.Private
		var refusal *connect.Error
		if private, result.Warnings, err = s.cfg.Users.MayChange(ctx, st, ch); err == nil {
			err = s.try(ctx, st, ch, private, result)
		}
		if err == nil && req.GetEffects() {
			result.Effects = effects(st, ch)
		}
		if errors.As(err, &refusal) {
			result.Code, result.Error = uint32(refusal.Code()), refusal.Message()
		} else if err != nil {
			return nil, err
		}
		quota.Step(len(resp.Results))
		resp.Results = append(resp.Results, result)
	}
	if step, refusal := quota.Verdict(); refusal != nil {
		resp.Results[step].Code, resp.Results[step].Error = uint32(refusal.Code()), refusal.Message()
		s.cfg.Users.RecordRefusal(ctx, st, req.Changes[step], refusal)
	}
	return resp, nil
}

// try does to a copy of the state what Propose would do to the real one. It notes in result whether the
// change replaces the tasks of a service, and adds warnings.
func (s *Drafts) try(ctx context.Context, st *state.State, ch *shoalv1.Change, private []state.Private, result *shoalv1.CheckChangesResponse_Result) error {
	cmd, err := s.command(ctx, st, ch)
	if err != nil {
		return err
	}
	cmd = cmd.Hiding(private)
	level, err := s.cfg.Allowed(cmd)
	if err != nil {
		return err
	}
	cmd = cmd.Stamped(level)
	if _, err := state.Encode(cmd); err != nil {
		return leader.Error(err)
	}
	before := st.Data().Forecast(cmp.Or(ch.GetUpdateService().GetName(), ch.GetRequest().GetRef()))
	res := st.Try(cmd)
	if res.Err != nil {
		return leader.Error(res.Err)
	}
	if cmd.UpdateService == nil {
		return nil
	}
	c := res.Service.Canary
	result.ReplacesTasks = st.Replaces(res.Service.ID) > 0 || c.Active() && c.Revision == st.Index()
	result.Warnings = append(result.GetWarnings(), before.Warnings(res.Service)...)
	return nil
}

// command returns the command that the call for a change would propose.
func (s *Drafts) command(ctx context.Context, st *state.State, ch *shoalv1.Change) (cmd state.Command, err error) {
	switch {
	case ch.CreateNetwork != nil:
		cmd.CreateNetwork = &state.CreateNetwork{HostRoutes: s.cfg.HostRoutes()}
		cmd.CreateNetwork.Network, err = networks.FromRequest(ch.CreateNetwork, spec.NewID())
	case ch.CreateBlob != nil:
		cmd.CreateBlob = &state.CreateBlob{}
		cmd.CreateBlob.Blob, err = blobs.FromRequest(ch.CreateBlob, spec.NewID())
	case ch.ReplaceBlob != nil:
		cmd.ReplaceBlob = &state.ReplaceBlob{}
		cmd.ReplaceBlob.Blob, err = blobs.FromRequest(ch.ReplaceBlob, cmp.Or(ch.ReplaceBlob.Id, spec.NewID()))
	case ch.CreateService != nil:
		cmd.CreateService = &state.CreateService{ID: spec.NewID(), Created: time.Now().UnixMilli()}
		cmd.CreateService.Spec, err = s.cfg.Services.SpecIn(st, ch.CreateService)
	case ch.UpdateService != nil:
		cmd.UpdateService, err = s.cfg.Services.UpdateIn(ctx, st,
			&shoalv1.UpdateServiceRequest{Ref: ch.GetUpdateService().GetName(), Spec: ch.GetUpdateService(), Canary: ch.GetCanary()})
	case ch.GetRequest() != nil:
		cmd.UpdateService, err = s.cfg.Services.UpdateIn(ctx, st, ch.GetRequest())
	case ch.GetUpdateNode() != nil:
		cmd.UpdateNode = &state.UpdateNode{Ref: ch.GetUpdateNode().GetRef(), Availability: ch.GetUpdateNode().Availability}
	case ch.RemoveService != "":
		cmd.RemoveService = &state.RemoveService{Ref: ch.RemoveService}
	default:
		err = leader.Invalid(errors.New("a change to check is empty: set one of its fields"))
	}
	return cmd, err
}

// effects lets the scheduler act on the copy after a change.
func effects(st *state.State, ch *shoalv1.Change) *shoalv1.Effects {
	now := time.Now().UnixMilli()
	if node := ch.GetUpdateNode(); node != nil {
		return &shoalv1.Effects{Tasks: st.TryNode(node.GetRef(), now)}
	}
	e := st.TryService(ch.GetRequest().GetRef(), now)
	return &shoalv1.Effects{
		Starts: int32(e.Starts), Stops: int32(e.Stops), Replaces: int32(e.Replaces), Left: int32(e.Left), Paused: e.Paused, NoNode: e.NoNode,
		Policy: api.ServiceSpec(spec.ServiceSpec{Update: &e.Policy}).GetUpdate(),
	}
}
