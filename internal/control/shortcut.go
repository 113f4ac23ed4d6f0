package control

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
)

// Shortcut returns a client for the agent's own calls. On a worker that knows the leader, it sends
// calls that may be repeated straight there, which halves their cost. Other calls, and those that
// fail, use via, which must lead to the Forwarder.
func (f *Forwarder) Shortcut(via connect.HTTPClient) connect.HTTPClient { return shortcut{f, via} }

type shortcut struct {
	f   *Forwarder
	via connect.HTTPClient
}

// Do implements connect.HTTPClient.
func (s shortcut) Do(r *http.Request) (*http.Response, error) {
	s.f.mu.Lock()
	addr, worker := s.f.leader, s.f.manager == nil
	s.f.mu.Unlock()
	if !worker || addr == "" || r.GetBody == nil || !calls.Of(r.URL.Path).Has(calls.NodeRetries) ||
		!peer.Allowed(r.URL.Path, peer.Worker) {
		return s.via.Do(r)
	}
	// connect's GetBody rewinds the one body, which the first try may still be reading.
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	to := func(ctx context.Context, host string) *http.Request {
		c := r.Clone(ctx)
		c.URL.Host, c.Host, c.Body, c.GetBody = host, host, io.NopCloser(bytes.NewReader(body)), nil
		return c
	}
	ctx, cancel := context.WithCancel(r.Context())
	answered := s.f.whenFound(addr, cancel)
	resp, err := s.f.do(to(ctx, addr))
	if answered(); err != nil {
		cancel()
	} else {
		resp.Body = cancelingBody{resp.Body, cancel}
	}
	switch {
	case r.Context().Err() != nil && err != nil && peer.Verb(r.URL.Path) != "Report":
		return nil, err // the reports find out whether the leader is gone, or only slow
	case err != nil:
		s.f.forget(addr)
	case resp.StatusCode == http.StatusOK && resp.Header.Get(leader.NotLeaderHeader) == "":
		return resp, nil
	default:
		resp.Body.Close()
	}
	return s.via.Do(to(r.Context(), r.URL.Host))
}

// cancelingBody ends the context of its request when it is closed.
type cancelingBody struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b cancelingBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
