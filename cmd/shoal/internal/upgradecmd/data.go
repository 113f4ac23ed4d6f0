package upgradecmd

import (
	"context"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/internal/feature/upgrade/outlook"
	"github.com/shoalnet/shoal/spec"
)

// readData adds where the services' data is, and asks the nodes of their replicas for the VOLUMEs of their images.
func readData(ctx context.Context, c *cli.Env, volumes *shoalv1.ListVolumesResponse, into *outlook.Cluster) {
	into.Copies, into.ImageVolumes = volumes.GetCopies(), map[string][]string{}
	for _, w := range volumes.GetWarnings() {
		if w.GetKind() == spec.VolumeFailsOver {
			into.FailOver = append(into.FailOver, w.GetService())
		}
	}
	if into.Level >= levels.V1_2 {
		return
	}
	runsOn := map[string]string{}
	for _, t := range into.Tasks {
		if t.Status.State == spec.TaskRunning {
			runsOn[t.Spec.Image] = t.Node
		}
	}
	for i := range into.Services {
		image := into.Services[i].Spec.Task.Image
		node := runsOn[image]
		if image == "" || node == "" || !outlook.HasOneReplica(&into.Services[i]) {
			continue
		}
		delete(runsOn, image)
		found, err := imagecheck.VolumesOf(ctx, c.API(), node, image)
		if err != nil {
			fmt.Fprintf(c.Err, "warning: the VOLUMEs of image %s are left out: %v\n", image, err)
		}
		into.ImageVolumes[image] = found
	}
}
