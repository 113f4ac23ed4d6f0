package ui

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// tokenActor is the audit log's name for whoever signed in with a token of the cluster.
const tokenActor = "token:ui"

// signedIn tells the page what to offer. The leader enforces a user's rights.
type signedIn struct {
	Scope  Scope    `json:"scope"`
	Key    string   `json:"key,omitempty"`
	User   string   `json:"user,omitempty"`
	Role   string   `json:"role,omitempty"`
	Stacks []string `json:"stacks,omitempty"`
	// MayDrain and MayReadAudit say what the page offers beside the services' own pages.
	MayDrain     bool `json:"mayDrain,omitempty"`
	MayReadAudit bool `json:"mayReadAudit,omitempty"`
}

func (s *Server) describe(ses *session) signedIn {
	u := s.user.Load()
	out := signedIn{Scope: ses.scope, User: u.GetName(), Role: u.GetRole(), Stacks: u.GetStacks()}
	if u != nil && !(spec.User{Role: u.GetRole()}).HasRole(spec.RoleDeploy) {
		out.Scope = ReadOnly
	}
	out.MayDrain = out.Scope == Full && (u == nil || u.GetRole() == spec.RoleAdmin)
	out.MayReadAudit = out.Scope == Full || u != nil
	return out
}

func (s *Server) showSession(w http.ResponseWriter, _ *http.Request, ses *session) error {
	return reply(w, s.describe(ses))
}

// followUser brings s.user up to date.
func (s *Server) followUser(ses *session) {
	if ses.person != nil {
		s.user.Store(ses.person.user.Load())
	} else if s.cfg.As == nil { // an agent's own client is no user
		_, _ = s.logins.get(s.ctx, "", s.readLogin) // it returns no error
	}
}

// readLogin asks whom the client acts as. Without an answer, the last one stays.
func (s *Server) readLogin(ctx context.Context) (struct{}, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, recheckUser)
	defer cancel()
	resp, err := s.cfg.Client.Control.ShowLogin(ctx, &shoalv1.ShowLoginRequest{})
	if err != nil {
		return struct{}{}, alive, nil
	}
	s.user.Store(resp.GetUser())
	if resp.GetUser() == nil {
		return struct{}{}, sessionLife, nil // a node's socket stays one
	}
	return struct{}{}, recheckUser, nil
}

// mayReadLogs spares the audit log the refusals of logs that nobody asked for.
func (s *Server) mayReadLogs(svc *shoalv1.Service) bool {
	u := s.user.Load()
	if u == nil || u.GetRole() == spec.RoleAdmin {
		return true
	}
	return spec.User{Role: u.GetRole(), Stacks: u.GetStacks()}.Deploys(spec.StackOf(svc.GetSpec().GetLabels()))
}

func denied(why string) error { return connect.NewError(connect.CodePermissionDenied, errors.New(why)) }
