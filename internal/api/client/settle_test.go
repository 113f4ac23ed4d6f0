package client

import (
	"context"
	"errors"
	"slices"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// election is an agent whose leader is lost during the first request, before or after it made the change.
type election struct {
	*fakeAgent
	made, calls int
	early       bool // the first request changed nothing
	networks    []string
	removedBy   string // the ID of the call that has removed a network
}

func (e *election) answer() error {
	if e.calls++; e.calls > 1 {
		return nil
	}
	err := connect.NewError(connect.CodeUnavailable, errors.New("the change may or may not have been made"))
	err.Meta().Set(peer.UnknownHeader, "1")
	return err
}

func (e *election) RemoveNetwork(ctx context.Context, req *shoalv1.RemoveNetworkRequest) (*shoalv1.RemoveNetworkResponse, error) {
	if e.calls == 0 && e.early {
		return nil, e.answer()
	}
	id := rpc.Incoming(ctx).Get(peer.OnceHeader)
	if id == e.removedBy {
		return &shoalv1.RemoveNetworkResponse{}, e.answer()
	}
	i := slices.Index(e.networks, req.Ref)
	if i < 0 {
		e.calls++
		return nil, connect.NewError(connect.CodeNotFound, errors.New("no such network"))
	}
	e.networks = slices.Delete(e.networks, i, i+1)
	e.made++
	e.removedBy = id
	return &shoalv1.RemoveNetworkResponse{}, e.answer()
}

func (e *election) UpdateNode(_ context.Context, req *shoalv1.UpdateNodeRequest) (*shoalv1.UpdateNodeResponse, error) {
	return &shoalv1.UpdateNodeResponse{Node: &shoalv1.NodeInfo{Name: req.Ref}}, e.answer()
}

func (e *election) RotateToken(context.Context, *shoalv1.RotateTokenRequest) (*shoalv1.RotateTokenResponse, error) {
	return &shoalv1.RotateTokenResponse{}, e.answer()
}

// TestChangesDuringElection checks that a change whose leader was lost is made exactly once.
func TestChangesDuringElection(t *testing.T) {
	var e *election
	a := newFakeAgentAs(t, func(a *fakeAgent) rpc.ControlHandler { e = &election{fakeAgent: a}; return e })
	c, id := New(a.socket), spec.NewID()
	for _, early := range []bool{false, true} {
		*e = election{fakeAgent: a, early: early, networks: []string{id, "app"}}
		if _, err := c.Control.RemoveNetwork(t.Context(), &shoalv1.RemoveNetworkRequest{Ref: id}); err != nil || e.made != 1 || e.calls != 2 {
			t.Errorf("remove a network: %v, after %d calls it was removed %d times", err, e.calls, e.made)
		}
	}
	*e = election{fakeAgent: a}
	drain := spec.AvailabilityDrain
	if r, err := c.Control.UpdateNode(t.Context(), &shoalv1.UpdateNodeRequest{Ref: "node1", Availability: &drain}); err != nil || r.Node.GetName() != "node1" || e.calls != 2 {
		t.Errorf("update a node: %v, %d calls", err, e.calls)
	}
	*e = election{fakeAgent: a}
	if _, err := c.Control.RotateToken(t.Context(), &shoalv1.RotateTokenRequest{}); err != nil || e.calls != 2 {
		t.Errorf("rotate a token: %v, %d calls", err, e.calls)
	}
	*e = election{fakeAgent: a}
	if _, err := c.Control.RemoveNetwork(t.Context(), &shoalv1.RemoveNetworkRequest{Ref: id}); connect.CodeOf(err) != connect.CodeNotFound {
		t.Errorf("remove a network that never existed: %v", err)
	}
}
