package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime"
)

// sessions are the calls of Exec that run, by the ID that their client gave them. Its zero value
// is ready for use.
type sessions struct {
	mu    sync.Mutex
	procs map[string]*runtime.Process
}

// add keeps a session until done is called. One without an ID gets its signals by its stream.
func (s *sessions) add(id string, p runtime.Process) (done func()) {
	if id == "" {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.procs == nil {
		s.procs = map[string]*runtime.Process{}
	}
	s.procs[id] = &p
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.procs[id] == &p { // and not that of the client's next connection
			delete(s.procs, id)
		}
	}
}

func (s *sessions) find(id string) (runtime.Process, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.procs[id]
	if !ok {
		return nil, false
	}
	return *p, true
}

// Signal sends a signal to what Exec runs.
func (a *Server) Signal(ctx context.Context, req *shoalv1.SignalRequest) (*shoalv1.SignalResponse, error) {
	p, ok := a.sessions.find(req.Id)
	if !ok {
		return nil, connect.NewError(connect.CodeNotFound, errors.New("the command has ended, or has not started yet"))
	}
	if err := p.Signal(int(req.Signal)); err != nil {
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("send signal %d: %w", req.Signal, err))
	}
	return &shoalv1.SignalResponse{}, nil
}
