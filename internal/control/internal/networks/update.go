package networks

import (
	"context"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
)

// UpdateNetwork opens a network to the containers of workers, or closes it.
func (s *Networks) UpdateNetwork(ctx context.Context, req *shoalv1.UpdateNetworkRequest) (*shoalv1.UpdateNetworkResponse, error) {
	_, err := s.h.Propose(ctx, state.Command{UpdateNetwork: &state.UpdateNetwork{Ref: req.GetRef(), Attachable: req.GetAttachable()}})
	return &shoalv1.UpdateNetworkResponse{}, err
}
