package converge

import (
	"context"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
)

// WarnOfCovered warns of a service's mounts that a VOLUME of its image covers, but for the warnings in told. It reports
// whether a node has the image. If none has, the caller tries again when the replicas have started.
func WarnOfCovered(ctx context.Context, c *cli.Env, s *shoalv1.ServiceSpec, told ...string) (known bool) {
	warnings, known := imagecheck.Volumes(ctx, c.API(), s)
	for _, w := range warnings {
		if !slices.Contains(told, w.String()) {
			fmt.Fprintln(c.Err, "warning:", w)
		}
	}
	return known
}
