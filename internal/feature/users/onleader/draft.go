package onleader

import (
	"cmp"
	"context"
	"errors"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// QuotaCheck follows a user's usage through the steps of a deploy.
type QuotaCheck struct {
	st          *state.State
	user        spec.User
	first, last rights.Usage
	excess      error // of the first step that exceeds the quota
	at          int   // that step
}

// NewQuotaCheck begins with the usage before the first step.
func NewQuotaCheck(st *state.State, u spec.User) *QuotaCheck {
	q := &QuotaCheck{st: st, user: u}
	if len(u.Quota) > 0 {
		q.first = rights.Of(st, u).Usage()
		q.last = q.first
	}
	return q
}

// Step looks at the state after a step.
func (q *QuotaCheck) Step(i int) {
	if len(q.user.Quota) == 0 {
		return
	}
	scope := rights.Of(q.st, q.user)
	now := scope.Usage()
	if q.excess == nil {
		q.excess, q.at = scope.Excess(q.last, now), i
	}
	q.last = now
}

// Verdict returns the step that the managers would refuse. The refusal has the figures of the whole deploy, if that
// exceeds the quota in the end.
func (q *QuotaCheck) Verdict() (step int, refusal *connect.Error) {
	if q.excess != nil {
		errors.As(cmp.Or(rights.Of(q.st, q.user).Excess(q.first, q.last), q.excess), &refusal)
	}
	return q.at, refusal
}

// MayChange refuses a change that goes beyond the caller's stacks, and records that.
func (s *Users) MayChange(
	ctx context.Context, st *state.State, ch *shoalv1.Change,
) (_ []state.Private, warnings []string, _ error) {
	u := leader.UserOf(ctx)
	if u.Role != spec.RoleDeploy {
		return nil, nil, nil
	}
	scope := rights.Of(st, u).Knowing(s.lists)
	err := leader.AsError(scope.CheckChange(ch))
	if connect.CodeOf(err) == connect.CodePermissionDenied {
		s.RecordRefusal(ctx, st, ch, err)
	}
	return scope.Private(), scope.Warnings(), err
}

// RecordRefusal adds a refused step of a deploy to the audit log.
func (s *Users) RecordRefusal(ctx context.Context, st *state.State, ch *shoalv1.Change, why error) {
	_ = s.record(ctx, refusedChange(st, leader.ActOf(ctx), ch, why), nil) // the change is refused either way
}

// refusedChange returns the audit entry for a step of a deploy that a user may not make.
func refusedChange(st *state.State, a *leader.Act, ch *shoalv1.Change, err error) spec.AuditEntry {
	var request any
	var call string
	switch {
	case ch.CreateNetwork != nil:
		call, request = "CreateNetwork", ch.CreateNetwork
	case ch.CreateBlob != nil:
		call, request = "CreateBlob", &shoalv1.CreateBlobRequest{Blob: ch.CreateBlob}
	case ch.ReplaceBlob != nil:
		call, request = "ReplaceBlob", &shoalv1.ReplaceBlobRequest{Blob: ch.ReplaceBlob}
	case ch.CreateService != nil:
		call, request = "CreateService", &shoalv1.CreateServiceRequest{Spec: ch.CreateService}
	case ch.UpdateService != nil:
		call, request = "UpdateService", &shoalv1.UpdateServiceRequest{Ref: ch.UpdateService.Name, Spec: ch.UpdateService}
	default:
		call, request = "RemoveService", &shoalv1.RemoveServiceRequest{Ref: ch.RemoveService}
	}
	e, _ := access.Entry(a.Actor, "/shoal.v1.Control/"+call, request)
	describe(st, &e, request)
	e.User = a.User.Name
	e.Result, e.Reason = access.Outcome(err)
	return e
}
