package checks

import (
	"context"

	"github.com/shoalnet/shoal/internal/node/doctor"
)

// Docker reports what keeps containers of Docker Engine off the networks. problems may be nil.
func Docker(problems func() []string) doctor.Check {
	return func(_ context.Context, _ *doctor.Node, r *doctor.Report) {
		if problems != nil {
			for _, f := range problems() {
				r.Add("docker", doctor.Warn(f, ""))
			}
		}
	}
}
