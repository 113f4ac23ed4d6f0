// Package services answers the calls about services and tasks.
package services

import (
	"context"
	"fmt"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/control/internal/faults"
	backendsleader "github.com/shoalnet/shoal/internal/feature/backends/onleader"
	jobsleader "github.com/shoalnet/shoal/internal/feature/jobs/onleader"
	routesleader "github.com/shoalnet/shoal/internal/feature/routes/onleader"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/feature/volumes/onleader/backups"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Services answers the calls about services and tasks.
type Services struct {
	h       *leader.Host
	faults  *faults.Board
	routes  *routesleader.Routes
	backups *backups.Backups
}

// New returns Services.
func New(h *leader.Host, f *faults.Board, routes *routesleader.Routes, b *backups.Backups) *Services {
	return &Services{h, f, routes, b}
}

// CreateService creates a service.
func (s *Services) CreateService(ctx context.Context, req *shoalv1.CreateServiceRequest) (*shoalv1.CreateServiceResponse, error) {
	sp, err := s.serviceSpec(req.Spec)
	if err != nil {
		return nil, err
	}
	if sp.EndpointMode == "" {
		sp.EndpointMode = spec.EndpointModeVIP
	}
	if !req.GetRestore() {
		if err := s.backups.Check(ctx, spec.ServiceSpec{}, sp); err != nil {
			return nil, err
		}
	}
	s.h.Read(func(st *state.State) { orderNetworks(st, &sp, "") })
	id := leader.RequestID(req.Id, rpc.Incoming(ctx))
	cmd := state.Command{CreateService: &state.CreateService{ID: id, Spec: sp, Created: time.Now().UnixMilli()}}
	if s.h.Level() >= levels.V1_2 {
		cmd.CreateService.Restore, cmd.CreateService.Earlier = req.GetRestore(), req.GetEarlier()
	}
	res, err := s.h.ProposeWhenFree(ctx, cmd)
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Service(id)
		res.Service = &v
		return err == nil && v.ID == id && v.Spec.Name == sp.Name
	}); err != nil {
		return nil, err
	}
	out := api.Service(*res.Service, 0)
	s.h.Read(func(st *state.State) {
		out.Warnings = st.Surroundings().OfService(res.Service)
	})
	return &shoalv1.CreateServiceResponse{Service: out}, nil
}

// UpdateService changes a service's spec, scales it, or takes one of its other steps.
func (s *Services) UpdateService(ctx context.Context, req *shoalv1.UpdateServiceRequest) (*shoalv1.UpdateServiceResponse, error) {
	var cmd *state.UpdateService
	var err error
	s.h.Read(func(st *state.State) { cmd, err = s.UpdateIn(ctx, st, req) })
	if err != nil {
		return nil, err
	}
	edits := cmd.Spec != nil || cmd.Replicas != nil
	changes := edits || cmd.Rollback || cmd.Canary != nil
	var before state.Forecast
	var unmoved string
	var was spec.Service
	s.h.Read(func(st *state.State) {
		before = st.Data().Forecast(cmd.Ref)
		was, _ = st.Service(cmd.Ref) // the command names a service that is missing
		if cmd.Rebalance {
			unmoved = st.Unmoved(cmd.Ref)
		}
	})
	if cmd.Spec != nil && !cmd.Restore && was.ID != "" {
		if err := s.backups.Check(ctx, was.Spec, *cmd.Spec); err != nil {
			return nil, err
		}
	}
	res, err := s.h.ProposeWhenFree(ctx, state.Command{UpdateService: cmd})
	if err != nil && cmd.Rollback {
		s.h.Read(func(st *state.State) {
			if v, unknown := st.Service(cmd.Ref); unknown == nil {
				err = explainRollback(v, err)
			}
		})
	}
	if err != nil {
		return nil, err
	}
	out := api.Service(*res.Service, 0)
	if unmoved != "" {
		out.Warnings = []string{unmoved}
	} else if changes {
		out.Warnings = append(before.Warnings(res.Service), rights.ScaleWarnings(leader.UserOf(ctx), res.Service)...)
		s.h.Read(func(st *state.State) {
			out.Warnings = append(out.Warnings, st.Surroundings().OfService(res.Service)...)
			out.Warnings = append(out.Warnings, guardWarnings(st, &was, res.Service, cmd.Rollback)...)
		})
	}
	return &shoalv1.UpdateServiceResponse{Service: out}, nil
}

// ListServices returns services with how far they are.
func (s *Services) ListServices(ctx context.Context, req *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error) {
	if err := s.h.Reports.Await(ctx, leader.Subjects{Services: req.Refs}); err != nil {
		return nil, err
	}
	resp := &shoalv1.ListServicesResponse{}
	err := s.h.Answer(func(st *state.State) error {
		ss, err := leader.Pick(req.Refs, st.Services, st.Service)
		faults := s.faults.ByObject(st)
		for _, v := range ss {
			resp.Services = append(resp.Services, s.ServiceInfo(st, v, faults))
		}
		return err
	})
	return resp, err
}

// ServiceInfo is a service with how far it is.
func (s *Services) ServiceInfo(st *state.State, v spec.Service, faults map[string][]*shoalv1.NodeFault) *shoalv1.Service {
	w := api.Service(v, st.Running(v.ID))
	w.Desired = int32(st.Desired(v.ID))
	w.Revision = st.Revision(v.ID)
	done, total := st.Completed(v.ID)
	w.Completed, w.ToComplete = int32(done), int32(total)
	w.Stale, w.Behind, w.Faults = int32(st.Stale(v.ID)), s.h.Reports.Behind(st, v), faults[v.ID]
	if r := st.CanaryReplicas(v.ID); w.Canary != nil {
		w.Canary.Desired, w.Canary.Running = int32(r.Desired), int32(r.Running)
	}
	if v.Spec.Attaches() {
		countBackends(st, w)
	} else if v.Spec.HasBackends() {
		backendsleader.Count(v, w)
	}
	ahead := jobsleader.OutlookOf(&v, time.Now())
	w.NextRunMs, w.OverrunMs, w.ScheduleZone = ahead.Next, ahead.Overrun, ahead.Zone
	w.Misfits = st.Surroundings().OfService(&v)
	return w
}

// removalTimeout bounds the wait for the nodes to drop a removed service.
const removalTimeout = 2 * time.Second

// RemoveService removes a service. It returns when the nodes send it no more clients, and names those that are late.
func (s *Services) RemoveService(ctx context.Context, req *shoalv1.RemoveServiceRequest) (*shoalv1.RemoveServiceResponse, error) {
	var before uint64 // stays 0 if the call is repeated, so that it waits for its first try's change
	s.h.Read(func(st *state.State) {
		if _, err := st.Service(req.GetRef()); err == nil {
			before = st.Index()
		}
	})
	if _, err := s.h.Propose(ctx, state.Command{RemoveService: &state.RemoveService{Ref: req.Ref}}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	return &shoalv1.RemoveServiceResponse{Behind: s.h.AwaitNodes(ctx, before)}, nil
}

// maxOverlaps is how many containers of older services a service's warnings name.
const maxOverlaps = 10

// countBackends sets the counts and warnings of a service of attached containers.
func countBackends(st *state.State, w *shoalv1.Service) {
	for _, t := range st.Tasks(state.TaskFilter{Service: w.GetId(), All: true}) {
		w.Desired++
		// A backend that takes no connections has the reason as its message.
		if t.Live() && t.Status.State == spec.TaskRunning && t.Status.Listened && t.Status.Message == "" {
			w.Running++
		}
	}
	overlaps := st.Overlaps(w.GetId())
	for _, o := range overlaps[:min(len(overlaps), maxOverlaps)] {
		w.Faults = append(w.Faults, &shoalv1.NodeFault{Node: o.Node,
			Message: fmt.Sprintf("container %s is a backend of the older service %s, and can't have two on one network: select other labels", o.Task, o.Service)})
	}
}
