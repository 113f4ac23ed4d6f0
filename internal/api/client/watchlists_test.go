package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// listingAgent has a move and an address, which are finished from the third look on.
type listingAgent struct {
	*fakeAgent
	watch        func(*listingAgent, rpc.ServerStream[shoalv1.WatchResponse]) error
	looks, polls atomic.Int32
}

func (a *listingAgent) look() *shoalv1.WatchResponse {
	move, status := &shoalv1.VolumeMove{Id: "m", From: "n1", Phase: spec.MoveCopying}, &shoalv1.AddressStatus{}
	if a.looks.Add(1) >= 3 {
		move.Phase, status.Holders = spec.MoveDone, []string{"n2"}
	}
	return &shoalv1.WatchResponse{
		Volumes:   &shoalv1.ListVolumesResponse{Moves: []*shoalv1.VolumeMove{move}},
		Addresses: &shoalv1.ListAddressesResponse{Addresses: []*shoalv1.Address{{Status: status}}},
		Nodes:     &shoalv1.ListNodesResponse{Nodes: []*shoalv1.NodeInfo{{Availability: spec.AvailabilityDrain}}},
	}
}

func (a *listingAgent) Watch(ctx context.Context, _ *shoalv1.WatchRequest, s rpc.ServerStream[shoalv1.WatchResponse]) error {
	if err := a.watch(a, s); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func (a *listingAgent) ListVolumes(context.Context, *shoalv1.ListVolumesRequest) (*shoalv1.ListVolumesResponse, error) {
	a.polls.Add(1)
	return a.look().Volumes, nil
}

func (a *listingAgent) ListAddresses(context.Context, *shoalv1.ListAddressesRequest) (*shoalv1.ListAddressesResponse, error) {
	a.polls.Add(1)
	return a.look().Addresses, nil
}

func (a *listingAgent) ListNodes(context.Context, *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	a.polls.Add(1)
	return a.look().Nodes, nil
}

// TestWaitsWithEachLeader waits for a move, a drain and an address. A leader that streams them is never polled.
func TestWaitsWithEachLeader(t *testing.T) {
	type stream = rpc.ServerStream[shoalv1.WatchResponse]
	fail := func(code connect.Code) error { return connect.NewError(code, errors.New("no")) }
	leaders := map[string]func(*listingAgent, stream) error{
		"current": func(a *listingAgent, s stream) error {
			return errors.Join(s.Send(a.look()), s.Send(a.look()), s.Send(a.look()))
		},
		"replaced": func(a *listingAgent, s stream) error {
			if a.looks.Add(1) < 3 {
				return fail(connect.CodeUnavailable)
			}
			return s.Send(a.look())
		},
		"refuses lists": func(*listingAgent, stream) error { return fail(connect.CodeInvalidArgument) },
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	show := func(*shoalv1.VolumeMove) {}
	for what, wait := range map[string]func(*Client) error{
		"move":    func(c *Client) error { return c.AwaitMove(ctx, &shoalv1.VolumeMove{Id: "m"}, show) },
		"drain":   func(c *Client) error { return c.AwaitDrain(ctx, "n1", nil, show) },
		"address": func(c *Client) error { _, err := c.AwaitAddress(ctx, "a", "n2"); return err },
	} {
		for leader, watch := range leaders {
			a := &listingAgent{watch: watch}
			newFakeAgentAs(t, func(f *fakeAgent) rpc.ControlHandler { a.fakeAgent = f; return a })
			if err := wait(New(a.socket)); err != nil || a.looks.Load() < 3 || leader == "current" && a.polls.Load() > 0 {
				t.Errorf("%s, leader %s: %v after %d looks and %d polls", what, leader, err, a.looks.Load(), a.polls.Load())
			}
		}
	}
}
