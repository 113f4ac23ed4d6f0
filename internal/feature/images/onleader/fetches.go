package onleader

import (
	"cmp"
	"context"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

// StoreFetches takes a node's word on the images that it gets for pending tasks.
func (s *Images) StoreFetches(ctx context.Context, r *shoalv1.SyncVolumesRequest) error {
	var fetches []state.Fetch
	s.h.Read(func(st *state.State) { fetches = st.Data().Fetches(r.GetNode()) })
	for _, f := range fetches {
		i := slices.IndexFunc(r.GetSteps(), func(step *shoalv1.SyncVolumesRequest_Step) bool {
			return step.GetMove() == f.Task && step.GetResult() != ""
		})
		if i < 0 {
			continue
		}
		cmd := &state.ReportImage{Node: r.GetNode(), Task: f.Task, Now: time.Now().UnixMilli()}
		if step := r.GetSteps()[i]; step.GetResult() != state.StepCopied {
			cmd.Failure = cmp.Or(leader.Cut(step.GetMessage(), leader.MaxSaid), "its node can't get the image")
		}
		if err := s.h.Reports.Spend(ctx, r.GetNode()); err != nil {
			return err
		}
		if _, err := s.h.Propose(ctx, state.Command{ReportImage: cmd}); err != nil {
			return err
		}
	}
	return nil
}
