package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/agent/internal/doctor"
	"github.com/shoalnet/shoal/client"
)

// Volumes checks that every replica has its data.
func Volumes(_ context.Context, n *doctor.Node, r *doctor.Report) {
	if c := n.Cluster(); c.HasAll {
		r.Add("volumes", volumeFindings(c)...)
	}
}

// volumeFindings reports the managers' warnings about volumes, but for those that serviceFindings has.
func volumeFindings(o *doctor.Cluster) []doctor.Finding {
	if !o.Volumes.GetTracked() {
		return nil
	}
	told := map[string]bool{}
	for _, p := range client.ServiceProblems(o.Services, o.Tasks) {
		told[fmt.Sprintf("replica %s.%d %s", p.Service.GetSpec().GetName(), p.Task.Slot, p.Reason)] = true
	}
	var out []doctor.Finding
	for _, w := range o.Volumes.Warnings {
		if !told[w.Message] {
			out = append(out, doctor.Warn(w.Message, w.Hint))
		}
	}
	if len(o.Volumes.Warnings) == 0 {
		out = []doctor.Finding{doctor.OK("every replica has its data")}
	}
	return out
}
