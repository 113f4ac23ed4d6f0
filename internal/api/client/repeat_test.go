package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// lostAnswer is an agent that loses the answer to the first change, and answers later ones with then.
// The name "web" belongs to another service or task after that change.
type lostAnswer struct {
	*fakeAgent
	then  error
	old   string
	refs  []string // of the changes
	calls []string // the ID of each change
}

func newLostAnswer(t *testing.T, code connect.Code) (*Client, *lostAnswer) {
	l := &lostAnswer{then: connect.NewError(code, errors.New("refused")), old: spec.NewID()}
	a := newFakeAgentAs(t, func(a *fakeAgent) rpc.ControlHandler { l.fakeAgent = a; return l })
	return New(a.socket), l
}

func (l *lostAnswer) change(ctx context.Context, ref string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refs, l.calls = append(l.refs, ref), append(l.calls, rpc.Incoming(ctx).Get(peer.OnceHeader))
	if len(l.refs) > 1 {
		return l.then
	}
	err := connect.NewError(connect.CodeUnavailable, errors.New("the leader was lost"))
	err.Meta().Set(peer.UnknownHeader, "1")
	return err
}

func (l *lostAnswer) id() (id string) {
	l.do(func() {
		if id = l.old; len(l.refs) > 0 {
			id = spec.NewID()
		}
	})
	return id
}

func (l *lostAnswer) ListServices(context.Context, *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error) {
	return &shoalv1.ListServicesResponse{Services: []*shoalv1.Service{{Id: l.id()}}}, nil
}

func (l *lostAnswer) ListTasks(context.Context, *shoalv1.ListTasksRequest) (*shoalv1.ListTasksResponse, error) {
	return &shoalv1.ListTasksResponse{Tasks: []*shoalv1.Task{{Id: l.id()}}}, nil
}

func (l *lostAnswer) CreateService(ctx context.Context, r *shoalv1.CreateServiceRequest) (*shoalv1.CreateServiceResponse, error) {
	return nil, l.change(ctx, r.GetId())
}

func (l *lostAnswer) UpdateService(ctx context.Context, r *shoalv1.UpdateServiceRequest) (*shoalv1.UpdateServiceResponse, error) {
	return nil, l.change(ctx, r.GetRef())
}

func (l *lostAnswer) RemoveService(ctx context.Context, r *shoalv1.RemoveServiceRequest) (*shoalv1.RemoveServiceResponse, error) {
	return nil, l.change(ctx, r.GetRef())
}

func (l *lostAnswer) StopTask(ctx context.Context, r *shoalv1.StopTaskRequest) (*shoalv1.StopTaskResponse, error) {
	return nil, l.change(ctx, r.GetRef())
}

func (l *lostAnswer) UpdateBlob(ctx context.Context, r *shoalv1.UpdateBlobRequest) (*shoalv1.UpdateBlobResponse, error) {
	return nil, l.change(ctx, r.GetRef())
}

func TestRepeatedRemovalSparesSuccessor(t *testing.T) {
	for name, remove := range map[string]func(*Client) error{
		"service": func(c *Client) error { return c.RemoveService(t.Context(), "web") },
		"task":    func(c *Client) error { return c.StopTask(t.Context(), &shoalv1.StopTaskRequest{Ref: "web"}) },
	} {
		c, l := newLostAnswer(t, connect.CodeNotFound)
		err := remove(c)
		l.do(func() {
			if want := []string{l.old, l.old}; err != nil || !slices.Equal(l.refs, want) {
				t.Errorf("%s: %v, after calls for %v, want %v", name, err, l.refs, want)
			}
		})
	}
}

// TestRefusedRepetition: the first try may have made the change, so the refusal of the second doesn't mean
// that nothing was changed.
func TestRefusedRepetition(t *testing.T) {
	ctx := t.Context()
	update := func(c *Client) error {
		_, err := c.UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: "web", Version: 7})
		return err
	}
	for name, tc := range map[string]struct {
		code   connect.Code
		change func(*Client) error
	}{
		"update of a service that was removed since":  {connect.CodeNotFound, update},
		"update of a service that was replaced since": {connect.CodeAborted, update},
		"removal through a demoted manager": {connect.CodeFailedPrecondition, func(c *Client) error {
			return c.RemoveService(ctx, "web")
		}},
		"creation through a demoted manager": {connect.CodeFailedPrecondition, func(c *Client) error {
			_, err := c.CreateService(ctx, &shoalv1.ServiceSpec{Name: "web"})
			return err
		}},
		"update of a config that was removed since": {connect.CodeNotFound, func(c *Client) error {
			_, err := c.Control.UpdateBlob(ctx, &shoalv1.UpdateBlobRequest{Ref: "web"})
			return err
		}},
	} {
		c, _ := newLostAnswer(t, tc.code)
		err := tc.change(c)
		if !IsUnknownOutcome(err) || IsRetryable(err) || connect.CodeOf(err) != tc.code ||
			!strings.Contains(Message(err), "may or may not") {
			t.Errorf("%s: got %v, want the code %s and an unknown outcome", name, err, tc.code)
		}
	}
}

// TestRepeatedCreation: the leader answers a call with the same ID like the first try, so a taken name is definite.
func TestRepeatedCreation(t *testing.T) {
	c, l := newLostAnswer(t, connect.CodeAlreadyExists)
	_, err := c.CreateService(t.Context(), &shoalv1.ServiceSpec{Name: "web"})
	if IsUnknownOutcome(err) || connect.CodeOf(err) != connect.CodeAlreadyExists {
		t.Errorf("got %v, want a definite refusal", err)
	}
	l.do(func() {
		if l.calls[0] == "" || l.calls[0] != l.calls[1] || l.refs[0] != l.refs[1] {
			t.Errorf("the objects' IDs are %v, and the calls' %v", l.refs, l.calls)
		}
	})
}
