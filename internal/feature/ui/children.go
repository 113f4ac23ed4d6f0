package ui

import (
	"context"
	"net"
	"net/http"
	"time"
)

// seat is a user's key, used from one address.
type seat struct{ user, key, source string }

// child is a Server with its own client, feed and kept answers, for the sessions of one seat.
type child struct {
	*Server
	calls int // that go on; under the parent's mu, like idle
	idle  *time.Timer
}

func remoteIP(r *http.Request) string {
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		return host
	}
	return "ui.sock"
}

// serverOf returns the Server that answers a session's call. Call done after the answer.
func (s *Server) serverOf(ses *session, r *http.Request) (own *Server, done func()) {
	if ses.person == nil {
		s.followUser(ses)
		return s, func() {}
	}
	user := ses.person.user.Load()
	at := seat{user.GetId(), ses.person.key, remoteIP(r)}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.children[at]
	if c == nil {
		c = s.newChild(at, user.GetName())
	}
	c.followUser(ses)
	c.calls++
	return c.Server, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.calls--
		c.idle.Reset(linger)
	}
}

// newChild adds a child, which ends with s or when it is idle. The caller holds s.mu.
func (s *Server) newChild(at seat, name string) *child {
	cfg := Config{Client: s.cfg.As(at.user, at.key, name, at.source), Log: s.cfg.Log}
	c := &child{Server: &Server{cfg: cfg, sessions: s.sessions}}
	c.ctx, c.stop = context.WithCancel(s.ctx)
	c.idle = time.AfterFunc(linger, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if c.calls == 0 && s.children[at] == c {
			delete(s.children, at)
			c.stop()
		}
	})
	if s.children == nil {
		s.children = map[seat]*child{}
	}
	s.children[at] = c
	if s.ctx.Err() == nil {
		s.wg.Go(func() {
			<-c.ctx.Done()
			c.Close()
		})
	}
	return c
}
