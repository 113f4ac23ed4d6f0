package ui

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

const annsToken = personalPrefix + "ann"

func (f *fake) CheckPageToken(_ context.Context, req *shoalv1.CheckPageTokenRequest) (*shoalv1.CheckPageTokenResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.role == "" || req.GetToken() != annsToken {
		return nil, connect.NewError(connect.CodePermissionDenied, errors.New("wrong token"))
	}
	user := &shoalv1.User{Id: "u1", Name: "ann", Role: f.role, Stacks: []string{"shop"}}
	return &shoalv1.CheckPageTokenResponse{User: user, Key: "k1"}, nil
}

func (f *fake) ListAudit(context.Context, *shoalv1.ListAuditRequest) (*shoalv1.ListAuditResponse, error) {
	return &shoalv1.ListAuditResponse{Entries: []*shoalv1.AuditEntry{
		{AtMs: 1, User: "bob", Action: "service update", Object: markup, Result: spec.AuditRefused, Reason: markup},
		{AtMs: 2, User: "ann", Via: "page", Action: "service update", Object: "web", Result: spec.AuditOK},
	}}, nil
}

func TestPersonalSessionUsesItsOwnClient(t *testing.T) {
	f, plain, b := serve(t)
	b.want(401, "no personal tokens", "POST", "/api/session", `{"token":"`+annsToken+`"}`)
	anns, annsClient := newFake(t)
	tokens, tokensClient := newFake(t)
	clients := map[string]*client.Client{"u1 k1 ann 127.0.0.1": annsClient, "  token:ui 127.0.0.1": tokensClient}
	s := New(Config{Client: plain.cfg.Client, As: func(user, key, name, source string) *client.Client {
		return clients[strings.Join([]string{user, key, name, source}, " ")]
	}})
	srv := httptest.NewServer(s)
	t.Cleanup(srv.Close)
	t.Cleanup(s.Close)
	b.url = srv.URL
	for name, x := range map[string]*fake{"shared": f, "anns": anns, "tokens": tokens} {
		x.do(func() { x.role, x.services = spec.RoleDeploy, []*shoalv1.Service{service(name, 1, 1)} })
	}
	b.signIn(`{"code":"` + s.Code() + `"}`)
	b.follow().until(`"shared"`)
	b.want(200, "", "POST", "/api/apply", `{"action":"restart","id":"shared","version":7}`)

	b.want(401, "wrong or has ended", "POST", "/api/session", `{"token":"`+annsToken+`x"}`)
	b.signIn(`{"token":"` + annsToken + `"}`)
	b.want(200, `"user":"ann","role":"deploy","stacks":["shop"]`, "GET", "/api/session", "")
	if m, _ := b.follow().until(`"services"`); strings.Contains(m, "shared") || !strings.Contains(m, "anns") {
		t.Errorf("ann's feed has %s", m)
	}
	b.want(404, "", "GET", "/api/services/shared", "")
	b.want(403, "logs", "GET", "/api/services/anns/logs", "")
	b.want(200, "", "POST", "/api/apply", `{"action":"restart","id":"anns","version":7}`)
	if len(f.updates) != 0 || len(anns.updates) != 1 || len(tokens.updates) != 1 {
		t.Errorf("changes: shared %v, ann's %v, the token's %v", f.updates, anns.updates, tokens.updates)
	}
	become := func(role string) {
		f.do(func() { f.role = role })
		time.Sleep(recheckUser + 50*time.Millisecond)
	}
	become(spec.RoleView)
	b.want(403, "your role", "POST", "/api/plan", `{"action":"restart","id":"anns"}`)
	become("")
	b.want(401, "", "GET", "/api/session", "")
}

func TestAuditIsNotForTheReadOnlyToken(t *testing.T) {
	f, s, b := serve(t)
	b.signIn(`{"token":"` + derive(f.secret, ReadOnly) + `"}`)
	b.want(403, "read-only", "GET", "/api/audit", "")
	b.signIn(`{"code":"` + s.Code() + `"}`)
	b.want(200, `"rows":[{"at":2`, "GET", "/api/audit", "")
	b.want(200, `"rows":[{"at":1`, "GET", "/api/audit?find=BOB+refused", "")
}
