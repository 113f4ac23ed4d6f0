package control

import (
	"cmp"
	"context"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
)

// imageReports takes the nodes' word on the images that they get for pending tasks.
type imageReports struct{ m *Manager }

func (h imageReports) hear(ctx context.Context, r *shoalv1.SyncVolumesRequest) error {
	var fetches []state.Fetch
	h.m.fsm.read(func(st *state.State) { fetches = st.Data().Fetches(r.GetNode()) })
	for _, f := range fetches {
		i := slices.IndexFunc(r.GetSteps(), func(s *shoalv1.SyncVolumesRequest_Step) bool {
			return s.GetMove() == f.Task && s.GetResult() != ""
		})
		if i < 0 {
			continue
		}
		cmd := &state.ReportImage{Node: r.GetNode(), Task: f.Task, Now: time.Now().UnixMilli()}
		if step := r.GetSteps()[i]; step.GetResult() != state.StepCopied {
			cmd.Failure = cmp.Or(leader.Cut(step.GetMessage(), leader.MaxSaid), "its node can't get the image")
		}
		if err := h.m.host.Reports.Spend(ctx, r.GetNode()); err != nil {
			return err
		}
		if _, err := h.m.Propose(ctx, state.Command{ReportImage: cmd}); err != nil {
			return err
		}
	}
	return nil
}
