package checks

import (
	"context"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
)

// Limits checks that the machine has the control groups for the limits of tasks.
func Limits(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	if s := cgroup.Supported(); s.Version == 0 || len(s.Missing) > 0 {
		r.Add("limits", doctor.Warn("control groups are incomplete, so some limits of tasks have no effect: "+s.String(), "boot with cgroup_enable=memory, or let the agent write to /sys/fs/cgroup"))
	} else {
		r.Add("limits", doctor.OK("control groups "+s.String()))
	}
}
