package ui

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

const (
	sessionLife = 12 * time.Hour
	codeLife    = 10 * time.Minute
	maxSessions = 1000
	// recheck is how often the token of a session is compared with the current one.
	recheck = time.Minute
	// Wrong tokens: so many at once, then one per wrongEvery.
	wrongBurst = 10
	wrongEvery = time.Second
)

// KeyHeader has the part of a session that the page keeps for its own origin. A cookie alone is
// worth nothing: browsers send it to every port of a host, also for pages from another port.
const KeyHeader = "Shoal-Key"

// session is somebody who signed in.
type session struct {
	key     string
	scope   Scope
	token   string // "": signed in with a one-time code, by who can use the agent's socket
	ends    time.Time
	checked time.Time
	person  *person // nil: the token isn't a personal one
}

// sessions are those who signed in, by what their cookie says.
type sessions struct {
	token func(ctx context.Context, scope Scope) (string, error)
	// personal checks a personal token. nil: they are refused.
	personal func(ctx context.Context, token string) (*shoalv1.CheckPageTokenResponse, error)

	mu    sync.Mutex
	by    map[string]*session
	codes map[string]time.Time // one-time codes, and their end
	known map[Scope]string     // the tokens at the last check
	wrong float64              // tokens that were wrong lately
	at    time.Time            // when wrong was counted
}

func newSessions(token func(context.Context, Scope) (string, error)) *sessions {
	return &sessions{token: token, known: map[Scope]string{}, by: map[string]*session{}, codes: map[string]time.Time{}}
}

func secret() string { return rand.Text() }

// code makes a one-time code.
func (s *sessions) code() string {
	c := secret()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, end := range s.codes {
		if time.Now().After(end) {
			delete(s.codes, c)
		}
	}
	s.codes[c] = time.Now().Add(codeLife)
	return c
}

var (
	errCode  = errors.New("this link was used before, or is older than 10 minutes: run 'shoal ui' again for a new one")
	errToken = errors.New("this token is wrong or was replaced: 'shoal token ui' on a manager prints the current one")
	errMany  = errors.New("too many wrong tokens: wait a few seconds")
	errJoin  = errors.New("this is a token to join the cluster with: 'shoal token ui' on a manager prints the one for this page")
)

// enter signs somebody in, and returns what the cookie is to say.
func (s *sessions) enter(ctx context.Context, token, code string) (string, *session, error) {
	token = strings.TrimSpace(token)
	ses := &session{key: secret(), ends: time.Now().Add(sessionLife), checked: time.Now()}
	if code != "" {
		s.mu.Lock()
		end, ok := s.codes[code]
		delete(s.codes, code)
		s.mu.Unlock()
		if !ok || time.Now().After(end) {
			return "", nil, errCode
		}
		ses.scope = Full
		return s.add(ses), ses, nil
	}
	if up := strings.ToUpper(token); !strings.HasPrefix(up, tokenPrefix) {
		if strings.HasPrefix(up, "SHOAL-1-") {
			return "", nil, errJoin
		}
		return "", nil, errToken
	}
	if !s.mayTry(token) {
		return "", nil, errMany
	}
	if strings.HasPrefix(strings.ToUpper(token), personalPrefix) {
		return s.enterPerson(ctx, ses, token)
	}
	for _, scope := range scopes {
		want, err := s.token(ctx, scope)
		if err != nil {
			return "", nil, err
		}
		s.mu.Lock()
		s.known[scope] = want
		s.mu.Unlock()
		if same(token, want) {
			ses.scope, ses.token = scope, want
		}
	}
	if ses.scope == "" {
		return "", nil, errToken
	}
	return s.add(ses), ses, nil
}

// same compares tokens, whatever the case of their letters, in a time that doesn't tell how right
// one is.
func same(a, b string) bool {
	x, y := sha256.Sum256([]byte(strings.ToLower(a))), sha256.Sum256([]byte(strings.ToLower(b)))
	return hmac.Equal(x[:], y[:])
}

// mayTry limits how often strangers make the page ask the leader. A token that was right at the
// last check always passes, so wrong tokens lock nobody out.
func (s *sessions) mayTry(token string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if same(token, s.known[Full]) || same(token, s.known[ReadOnly]) {
		return true
	}
	s.wrong = max(0, s.wrong-time.Since(s.at).Seconds()/wrongEvery.Seconds())
	s.at = time.Now()
	if s.wrong >= wrongBurst {
		return false
	}
	s.wrong++
	return true
}

func (s *sessions) add(ses *session) string {
	id := secret()
	s.mu.Lock()
	defer s.mu.Unlock()
	first := ""
	for i, o := range s.by {
		if time.Now().After(o.ends) {
			delete(s.by, i)
		} else if first == "" || o.ends.Before(s.by[first].ends) {
			first = i
		}
	}
	if len(s.by) >= maxSessions {
		delete(s.by, first)
	}
	s.by[id] = ses
	return id
}

// cookieName differs by port, because browsers keep one set of cookies for all ports of a host.
func cookieName(host string) string {
	sum := sha256.Sum256([]byte(host))
	return "shoal-ui-" + hex.EncodeToString(sum[:4])
}

// of returns the session that a request belongs to; nil: none.
func (s *sessions) of(r *http.Request) *session {
	c, err := r.Cookie(cookieName(r.Host))
	if err != nil {
		return nil
	}
	s.mu.Lock()
	ses := s.by[c.Value]
	if ses == nil || time.Now().After(ses.ends) || !hmac.Equal([]byte(r.Header.Get(KeyHeader)), []byte(ses.key)) {
		s.mu.Unlock()
		return nil
	}
	check := ses.token != "" && time.Since(ses.checked) > recheck
	if check {
		ses.checked = time.Now()
	}
	s.mu.Unlock()
	if ses.person != nil && !s.stillValid(r.Context(), ses.person) {
		s.drop(r)
		return nil
	}
	if check {
		// Without a leader, nobody can have replaced the token.
		if now, err := s.token(r.Context(), ses.scope); err == nil && now != ses.token {
			s.drop(r)
			return nil
		}
	}
	return ses
}

func (s *sessions) drop(r *http.Request) {
	if c, err := r.Cookie(cookieName(r.Host)); err == nil {
		s.mu.Lock()
		delete(s.by, c.Value)
		s.mu.Unlock()
	}
}
