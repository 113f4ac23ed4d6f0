package ui

import (
	"cmp"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// This file puts into words what the managers have found on a copy of their state.

// describe adds the effects of a change of a service.
func (p *plan) describe(svc *shoalv1.Service, e *shoalv1.Effects) {
	if (spec.ServiceSpec{Mode: svc.GetSpec().GetMode()}).Job() {
		p.describeJob(svc, e)
	} else {
		p.describeReplicas(e)
	}
	if why := e.GetNoNode(); why != "" {
		p.Warnings = append(p.Warnings, prose.Sentence("a new task finds no node: "+why))
	}
	if len(p.Lines) == 0 {
		p.Lines = []string{"No task starts or stops."}
	}
}

func (p *plan) describeJob(svc *shoalv1.Service, e *shoalv1.Effects) {
	if n := int(e.GetStops() + e.GetReplaces()); n > 0 {
		p.Lines = append(p.Lines, prose.Many(n, "task of the present run is", "tasks of the present run are")+" stopped.")
	}
	if n := int(e.GetStarts() + e.GetReplaces()); n > 0 {
		p.Lines = append(p.Lines, "The job runs at once: "+prose.Many(n, "task starts.", "tasks start."))
	}
	if to := p.service.Replicas; to != nil && *to == 0 && svc.GetSpec().GetSchedule() != "" {
		p.Warnings = append(p.Warnings, "Its schedule starts no run while it has no replicas.")
	}
}

func (p *plan) describeReplicas(e *shoalv1.Effects) {
	if n := int(e.GetStarts()); n > 0 {
		p.Lines = append(p.Lines, prose.Many(n, "replica starts.", "replicas start."))
	}
	if n := int(e.GetStops()); n > 0 {
		p.Lines = append(p.Lines, prose.Many(n, "replica leaves the load balancers, and then stops.", "replicas leave the load balancers, and then stop."))
	}
	if e.GetStops() > 0 && e.GetLeft() == 0 {
		p.Warnings = append(p.Warnings, "No replica is left, so all connections to this service are refused.")
	}
	if e.GetPaused() {
		p.Lines = append(p.Lines, "Its update stays paused.")
	}
	if e.GetReplaces() == 0 {
		return
	}
	policy := e.GetPolicy()
	pace := fmt.Sprintf("%d at a time", policy.GetParallelism())
	if policy.GetParallelism() == 0 {
		pace = "all at once"
	}
	order := "Each old replica runs until the new one is ready."
	if policy.GetOrder() == spec.StopFirst {
		order = "Each old replica stops before the new one starts."
		if policy.GetParallelism() == 0 || int64(policy.GetParallelism()) >= int64(e.GetLeft()) {
			p.Warnings = append(p.Warnings, "The service refuses connections until a new replica is ready.")
		}
	}
	failure := map[string]string{spec.FailureContinue: "the change continues", spec.FailureRollback: "the service is rolled back"}[policy.GetFailureAction()]
	p.Lines = append(p.Lines, prose.Many(int(e.GetReplaces()), "replica is", "replicas are")+" replaced, "+pace+".", order,
		"If new replicas fail, "+cmp.Or(failure, "the change pauses")+".")
}
