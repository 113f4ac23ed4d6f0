package checks

import (
	"context"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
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
	told := map[replica]bool{}
	for _, p := range client.ServiceProblems(o.Services, o.Tasks) {
		if causeof.Task(p.Task).Code == cause.WaitsForData {
			told[replica{p.Service.GetSpec().GetName(), int(p.Task.Slot)}] = true
		}
	}
	var out []doctor.Finding
	for _, w := range o.Volumes.Warnings {
		if w.Kind != spec.VolumeWaits || !told[replica{w.Service, int(w.Slot)}] {
			out = append(out, doctor.Warn(w.Message, w.Hint))
		}
	}
	if len(o.Volumes.Warnings) == 0 {
		out = []doctor.Finding{doctor.OK("every replica has its data")}
	}
	return out
}

// replica is one slot of a service.
type replica struct {
	service string // name
	slot    int
}
