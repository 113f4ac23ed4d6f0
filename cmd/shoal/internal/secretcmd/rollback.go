package secretcmd

import (
	"context"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

// warnOfRollbacks names the services whose previous version uses a secret or config that was just removed.
func warnOfRollbacks(ctx context.Context, c *cli.Env, k spec.BlobKind, id, name string) {
	services, _ := c.Services(ctx) // the removal has succeeded even if this fails
	var names []string
	for _, s := range services {
		task := s.GetPreviousSpec().GetTask()
		if slices.ContainsFunc(slices.Concat(task.GetSecrets(), task.GetConfigs()), func(r *shoalv1.BlobRef) bool { return r.GetId() == id }) {
			names = append(names, s.GetSpec().GetName())
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(c.Err, "warning: these services can no longer be rolled back, because their previous version uses %s %s: %s\n",
			k, name, spec.FormatNames(names))
	}
}
