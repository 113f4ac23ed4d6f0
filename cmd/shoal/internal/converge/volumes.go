package converge

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

// WarnOfVolumes says what becomes of a service's data when its node can't take the replica.
func WarnOfVolumes(ctx context.Context, c *cli.Env, svc *shoalv1.Service) {
	s, err := api.ToService(svc)
	if err != nil {
		return
	}
	name := s.Spec.Name
	reads := !s.Spec.Global() && len(s.VolumeUses(1)) > 0
	uses := slices.DeleteFunc(s.VolumeUses(1), func(u spec.VolumeUse) bool { return !u.Writes })
	if len(uses) == 0 || s.Spec.Global() {
		if s.Spec.OnMissingVolume != "" && len(uses) == 0 && !reads {
			fmt.Fprintf(c.Err, "warning: --on-missing-volume has no effect on service %s, because no replica has a named volume "+
				"that it could miss on another node\n", name)
		}
		return
	}
	if s.Spec.AutoRebalance && slices.ContainsFunc(uses, func(u spec.VolumeUse) bool { return u.Own }) {
		fmt.Fprintf(c.Err, "warning: --auto-rebalance has no effect on service %s, because each replica stays with its volume\n", name)
	}
	known, err := c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	if err != nil {
		return // the service exists all the same, and doctor says the rest
	}
	for _, u := range uses {
		if slices.ContainsFunc(known.Copies, func(v *shoalv1.VolumeCopy) bool { return v.Name == u.Name && v.Mounted }) {
			continue
		}
		switch {
		case !u.Own:
			fmt.Fprintf(c.Err, "warning: each node has its own volume %s, so replicas of %s on different nodes don't share their data, "+
				"and a replica that changes its node leaves it behind\n", u.Name, name)
		case s.Spec.OnMissingVolume == spec.MissingVolumeEmpty || !known.Tracked:
			fmt.Fprintf(c.Err, "warning: volume %s is on one node: if that node fails or is drained, %s starts on another node "+
				"without the data\n", u.Name, name)
		default:
			fmt.Fprintf(c.Err, "note: volume %s is on one node: if that node fails, %s waits for it (--on-missing-volume)\n", u.Name, name)
		}
	}
}

// WarnOfScaling is WarnOfVolumes if the last change has given a volume's only writer more replicas.
func WarnOfScaling(ctx context.Context, c *cli.Env, svc *shoalv1.Service) {
	s, err := api.ToService(svc)
	if err == nil && s.Previous != nil && s.Previous.Replicas <= 1 && !s.Spec.Global() &&
		slices.ContainsFunc(s.VolumeUses(1), func(u spec.VolumeUse) bool { return u.Writes && !u.Own }) {
		WarnOfVolumes(ctx, c, svc)
	}
}

// WarnOfNotes prints what the managers say about the volumes of a service's replicas.
func WarnOfNotes(ctx context.Context, c *cli.Env, s *shoalv1.Service) {
	if len(s.GetSpec().GetTask().GetContainer().GetMounts()) == 0 {
		return
	}
	job := spec.ServiceSpec{Mode: s.GetSpec().GetMode()}.Job()
	tasks, _ := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: s.Id, All: job}) // svc ps has the notes, too
	for _, t := range tasks {
		if t.VolumeNote != "" {
			fmt.Fprintf(c.Err, "warning: %s.%d: %s\n", s.GetSpec().GetName(), t.Slot, t.VolumeNote)
		}
	}
}
