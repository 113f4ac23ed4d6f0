package onleader

import (
	"context"
	"fmt"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
)

// maxLeases is how many leases a node may ask for at once.
const maxLeases = 10_000

// RenewLeases lets the single writers of a node start, or run on.
func (s *Volumes) RenewLeases(ctx context.Context, r *shoalv1.RenewLeasesRequest) (*shoalv1.RenewLeasesResponse, error) {
	if len(r.GetRunning())+len(r.GetStarting()) > maxLeases {
		return nil, leader.Invalid(fmt.Errorf("a node may ask for %d leases at once", maxLeases))
	}
	holder := leader.Cut(r.GetHolder(), leader.MaxWord)
	if err := s.leases.Hold(ctx, r.GetNode(), holder, r.GetStarting()); err != nil {
		return nil, err
	}
	granted, over, err := s.leases.Renew(r.GetNode(), holder, r.GetRunning(), r.GetStarting())
	if err != nil {
		return nil, leader.NotLeader()
	}
	return &shoalv1.RenewLeasesResponse{Granted: granted, Over: over}, nil
}

// Begin notes the term in which leases are granted.
func (s *Volumes) Begin(term uint64) {
	s.term = term
	s.standbys.begin()
}

// Lead ends the leases that run out, and keeps the standbys.
func (s *Volumes) Lead(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.keepStandbys(ctx) })
	s.leases.Lead(ctx, s.term)
}
