package control

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
)

// maxLeases is how many leases a node may ask for at once.
const maxLeases = 10_000

// RenewLeases lets the single writers of a node start, or run on.
func (s *service) RenewLeases(
	_ context.Context, req *connect.Request[shoalv1.RenewLeasesRequest],
) (*connect.Response[shoalv1.RenewLeasesResponse], error) {
	r := req.Msg
	if len(r.GetRunning())+len(r.GetStarting()) > maxLeases {
		return nil, leader.Invalid(fmt.Errorf("a node may ask for %d leases at once", maxLeases))
	}
	granted, over, err := s.m.leases.Renew(r.GetNode(), r.GetRunning(), r.GetStarting())
	if err != nil {
		return nil, leader.NotLeader()
	}
	return connect.NewResponse(&shoalv1.RenewLeasesResponse{Granted: granted, Over: over}), nil
}
