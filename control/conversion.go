package control

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
)

// EncryptNetwork begins or cancels the steps that turn a network's encryption on.
func (s *service) EncryptNetwork(
	ctx context.Context, req *connect.Request[shoalv1.EncryptNetworkRequest],
) (*connect.Response[shoalv1.EncryptNetworkResponse], error) {
	if req.Msg.GetRef() == "" {
		return nil, leader.Invalid(errors.New("the network is missing: give its name or ID"))
	}
	cmd := &state.Convert{Network: req.Msg.GetRef(), Cancel: req.Msg.GetCancel(), Now: time.Now().UnixMilli()}
	res, err := s.h.Propose(ctx, state.Command{Convert: cmd})
	if err != nil {
		return nil, err
	}
	out := &shoalv1.EncryptNetworkResponse{}
	if res.Network != nil { // the result of a repeated call has none
		out.Network = api.Network(*res.Network)
	}
	return connect.NewResponse(out), nil
}

// EncryptCluster is EncryptNetwork for all overlay networks, also those created later.
func (s *service) EncryptCluster(
	ctx context.Context, req *connect.Request[shoalv1.EncryptClusterRequest],
) (*connect.Response[shoalv1.EncryptClusterResponse], error) {
	_, err := s.h.Propose(ctx, state.Command{Convert: &state.Convert{Cancel: req.Msg.GetCancel(), Now: time.Now().UnixMilli()}})
	return connect.NewResponse(&shoalv1.EncryptClusterResponse{}), err
}
