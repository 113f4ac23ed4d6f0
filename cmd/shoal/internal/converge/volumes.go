package converge

import (
	"context"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

// WarnOfNotes prints what the managers say about the volumes of a service's replicas.
func WarnOfNotes(ctx context.Context, c *cli.Env, s *shoalv1.Service) {
	if len(s.GetSpec().GetTask().GetContainer().GetMounts()) == 0 && !s.GetKeepsVolumes() {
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
