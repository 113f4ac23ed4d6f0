package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/internal/node/doctor"
)

// DataPath reports which data path the virtual IPs use, and why.
func DataPath(name, reason string) doctor.Check {
	return func(_ context.Context, _ *doctor.Node, r *doctor.Report) {
		r.Add("data path", doctor.OK(fmt.Sprintf("virtual IPs use %s (%s)", name, reason)))
	}
}
