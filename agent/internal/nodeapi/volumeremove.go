package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// VolumeRemove takes a volume and its data away, unless a task has it. Data that a service returns to needs force.
func (a *Server) VolumeRemove(ctx context.Context, req *shoalv1.VolumeRemoveRequest) (*shoalv1.VolumeRemoveResponse, error) {
	s, err := a.volumeStore()
	if err != nil {
		return nil, err
	}
	name := req.GetName()
	if err := a.awaitStopped(ctx, name, false); err != nil {
		return nil, err
	}
	defer a.cfg.Mover.Tell(ctx)
	err = s.RemoveUnused(ctx, name, func(ctx context.Context) ([]string, error) {
		users, err := a.volumeBlockers(name, false)(ctx)
		if err != nil || len(users) > 0 || req.GetForce() {
			return users, err
		}
		return nil, a.refuseNeeded(ctx, s, name)
	})
	if errors.Is(err, volume.ErrNotFound) { // the user gives up a volume that is lost
		if was, failed := s.Unguard(name); was {
			err = failed
		}
	}
	if err != nil && (!req.GetForce() || !errors.Is(err, volume.ErrNotFound)) {
		return nil, imageError(err)
	}
	return &shoalv1.VolumeRemoveResponse{}, nil
}

// refuseNeeded returns an error if a volume's removal would delete files that a service returns to, or may return to.
func (a *Server) refuseNeeded(ctx context.Context, s *volume.Store, name string) error {
	v, deletes := s.AtStake(ctx, name)
	if !deletes {
		return nil
	}
	copies, needed, err := a.cfg.Mover.Ask(ctx, []string{name}, true)
	var why string
	switch {
	case err != nil && !v.Anonymous:
		why = fmt.Sprintf("no manager answers, so it is unknown whether a service needs volume %s", name)
	case !slices.Contains(needed, name):
		return nil
	default:
		why = fmt.Sprintf("volume %s has the data of %s", name, a.ownerAmong(copies))
	}
	text := fmt.Errorf("%s: to delete it all the same, run %s", why, advice.RemoveNeeded.For(a.nodeName(), name))
	return cause.Wrap(cause.New(cause.VolumeNeeded, cause.Detail, why), text)
}

// ownerAmong names the services that return to this node's copy of a volume.
func (a *Server) ownerAmong(copies []*shoalv1.VolumeCopy) string {
	for _, c := range copies {
		if c.GetNode() == a.cfg.Self().NodeID && len(c.GetWriters()) > 0 {
			return "service " + spec.Few(c.GetWriters())
		}
	}
	return "a service, which returns to it at its next start or in a rollback"
}
