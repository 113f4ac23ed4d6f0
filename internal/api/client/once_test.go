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
)

// forgetful is an agent that loses two of three answers.
type forgetful struct {
	*fakeAgent
	ids []string
}

func (f *forgetful) answer(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ids = append(f.ids, rpc.Incoming(ctx).Get(peer.OnceHeader))
	if len(f.ids)%3 == 0 {
		return nil
	}
	err := connect.NewError(connect.CodeUnavailable, errors.New("the leader was lost"))
	err.Meta().Set(peer.UnknownHeader, "1")
	return err
}

func (f *forgetful) UpdateService(ctx context.Context, r *shoalv1.UpdateServiceRequest) (*shoalv1.UpdateServiceResponse, error) {
	return &shoalv1.UpdateServiceResponse{}, f.answer(ctx)
}

func (f *forgetful) UpdateNode(ctx context.Context, r *shoalv1.UpdateNodeRequest) (*shoalv1.UpdateNodeResponse, error) {
	return &shoalv1.UpdateNodeResponse{}, f.answer(ctx)
}

// TestTriesShareTheirID: the tries of a change have one ID, and the same change made again has another.
func TestTriesShareTheirID(t *testing.T) {
	f := &forgetful{}
	c := New(newFakeAgentAs(t, func(a *fakeAgent) rpc.ControlHandler { f.fakeAgent = a; return f }).socket)
	node := &shoalv1.UpdateNodeRequest{Ref: "node1"}
	for range 2 {
		_, err := c.UpdateService(t.Context(), &shoalv1.UpdateServiceRequest{Ref: "web"})
		if _, second := c.Control.UpdateNode(t.Context(), node); errors.Join(err, second) != nil {
			t.Fatal(err, second)
		}
	}
	f.do(func() {
		if ids := slices.Compact(slices.Clone(f.ids)); len(f.ids) != 12 || len(ids) != 4 || ids[0] == ids[2] || ids[1] == ids[3] {
			t.Errorf("the IDs of four changes: %q", f.ids)
		}
	})
}
