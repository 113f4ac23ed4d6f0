package ui

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

const (
	// personalPrefix begins the tokens of 'shoal token ui --personal'.
	personalPrefix = tokenPrefix + "USER-"
	// recheckUser is how often a user's token and role are read again, at most.
	recheckUser = 2 * time.Second
)

var (
	errPersonal = errors.New("this token is wrong or has ended: 'shoal token ui --personal' prints a new one")
	errNoUsers  = errors.New("this page takes no personal tokens: use the link of 'shoal ui', or a manager's page")
)

// person is the user behind a personal token.
type person struct {
	token, key string
	user       atomic.Pointer[shoalv1.User]

	mu      sync.Mutex // held during a check
	checked time.Time
	refused bool
}

func (s *Server) checkPersonal(ctx context.Context, token string) (*shoalv1.CheckPageTokenResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeWait)
	defer cancel()
	req := &shoalv1.CheckPageTokenRequest{Token: token}
	resp, err := s.cfg.Client.Control.CheckPageToken(ctx, req)
	switch code := connect.CodeOf(err); {
	case code == connect.CodePermissionDenied, code == connect.CodeUnauthenticated:
		return nil, errPersonal
	case err != nil:
		return nil, err
	case resp.GetUser().GetId() == "": // Config.As would give full rights
		return nil, errPersonal
	}
	return resp, nil
}

// enterPerson signs in with a personal token.
func (s *sessions) enterPerson(ctx context.Context, ses *session, token string) (string, *session, error) {
	if s.personal == nil {
		return "", nil, errNoUsers
	}
	who, err := s.personal(ctx, token)
	if err != nil {
		return "", nil, err
	}
	ses.scope, ses.person = Full, &person{token: token, key: who.GetKey(), checked: time.Now()}
	ses.person.user.Store(who.GetUser())
	if end := time.UnixMilli(who.GetEndMs()); who.GetEndMs() != 0 && end.Before(ses.ends) {
		ses.ends = end
	}
	return s.add(ses), ses, nil
}

// stillValid checks a token again if that is due, and takes over the user's rights. Without a leader,
// nobody can have changed them.
func (s *sessions) stillValid(ctx context.Context, p *person) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.refused && time.Since(p.checked) > recheckUser {
		who, err := s.personal(context.WithoutCancel(ctx), p.token)
		if p.checked, p.refused = time.Now(), errors.Is(err, errPersonal); err == nil {
			p.user.Store(who.GetUser())
		}
	}
	return !p.refused
}
