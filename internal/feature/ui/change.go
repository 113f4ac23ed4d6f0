package ui

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// change is what somebody asks for.
type change struct {
	Action   string // scale, update, restart, rollback, promote; drain, activate
	ID       string
	Version  uint64 // of the service, as the plan was made for it
	Replicas *int32
	Image    string
	Args     *string
}

// plan says what a change will do.
type plan struct {
	Title    string   `json:"title"`
	Lines    []string `json:"lines"`
	Warnings []string `json:"warnings,omitempty"`
	Command  string   `json:"command"` // that does the same
	Version  uint64   `json:"version,omitempty"`
	Image    string   `json:"image,omitempty"` // with its digest: the one to apply

	service *shoalv1.UpdateServiceRequest
	node    *shoalv1.UpdateNodeRequest
}

func bad(format string, args ...any) error { return &badRequestError{fmt.Sprintf(format, args...)} }

// work reads what a change is about, and plans it.
func (s *Server) work(ctx context.Context, ch change) (*plan, error) {
	if ch.ID == "" {
		return nil, bad("the change names no service or node")
	}
	if to, ok := availabilities[ch.Action]; ok {
		return s.planNode(ctx, ch.ID, to)
	}
	return s.planService(ctx, ch)
}

// plan answers what a change would do.
func (s *Server) plan(w http.ResponseWriter, r *http.Request, _ *session) error {
	var ch change
	if !read(w, r, &ch) {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	p, err := s.work(ctx, ch)
	if err != nil {
		return err
	}
	return reply(w, p)
}

// apply makes a change, if the service is still as it was when the change was planned.
func (s *Server) apply(w http.ResponseWriter, r *http.Request, ses *session) error {
	var ch change
	if !read(w, r, &ch) {
		return nil
	}
	// It is made even if the browser goes away in the middle.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), askTimeout)
	defer cancel()
	p, err := s.work(ctx, ch)
	if err != nil {
		return err
	}
	c := s.cfg.Client
	if s.cfg.As != nil && ses.person == nil {
		c = s.cfg.As("", "", tokenActor, remoteIP(r))
	}
	if p.node != nil {
		_, err = c.Control.UpdateNode(ctx, p.node)
	} else {
		if p.Version != ch.Version {
			return connect.NewError(connect.CodeAborted, errors.New("the service was changed by somebody else in the meantime: look at it again"))
		}
		_, err = c.UpdateService(ctx, p.service)
	}
	if err != nil {
		return err
	}
	s.cfg.Log.Info("changed from the web UI", "change", p.Title, "from", r.RemoteAddr)
	return reply(w, struct{}{})
}
