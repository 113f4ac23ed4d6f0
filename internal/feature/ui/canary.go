package ui

import (
	"fmt"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// canaryRow is a service's present or last canary.
type canaryRow struct {
	State   string `json:"state"`
	Active  bool   `json:"active,omitempty"`
	Percent int32  `json:"percent"`
	Image   string `json:"image,omitempty"` // or the program
	Summary string `json:"summary"`         // how far it is, or why it has ended
	Old     string `json:"old,omitempty"`   // what was counted of each version
	New     string `json:"new,omitempty"`
}

func toCanary(s *shoalv1.Service) *canaryRow {
	c := s.GetCanary()
	if c == nil {
		return nil
	}
	row := &canaryRow{State: c.GetState(), Percent: c.GetPercent(), Summary: prose.Short(client.CanaryLine(s))}
	if row.Active = client.ActiveCanary(s) != nil; row.Active {
		row.Image = program(c.GetSpec().GetTask())
		row.Old, row.New = api.ToCanaryCounts(c.GetOld()).String(), api.ToCanaryCounts(c.GetNew()).String()
	}
	return row
}

func (p *plan) promote(svc *shoalv1.Service) error {
	name, c := svc.GetSpec().GetName(), client.ActiveCanary(svc)
	if c == nil {
		return bad("service %s has no canary to promote", name)
	}
	p.Title, p.Command = "Promote the canary of "+name, "shoal svc promote "+name
	p.service = &shoalv1.UpdateServiceRequest{Ref: svc.GetId(), Version: svc.GetVersion(), Promote: true}
	p.Lines = differences(svc.GetSpec(), c.GetSpec())
	return nil
}

func (p *plan) endCanary(svc *shoalv1.Service) {
	name := svc.GetSpec().GetName()
	p.Title, p.Command = "End the canary of "+name, "shoal svc rollback "+name
	p.service = &shoalv1.UpdateServiceRequest{Ref: svc.GetId(), Version: svc.GetVersion(), Rollback: true}
	p.Lines = []string{
		fmt.Sprintf("The old version gets the canary's %d%% back, and its replicas stay.", svc.GetCanary().GetPercent()),
		"The canary's replicas leave the load balancers, and then stop.",
	}
}
