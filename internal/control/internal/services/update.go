package services

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

// UpdateIn returns the command for a request, in the real state or in a draft.
func (s *Services) UpdateIn(ctx context.Context, st *state.State, req *shoalv1.UpdateServiceRequest) (*state.UpdateService, error) {
	if err := checkSteps(req); err != nil {
		return nil, leader.Invalid(err)
	}
	current := st.Level() >= levels.V1_2
	cmd := &state.UpdateService{
		Ref: req.GetRef(), Version: req.GetVersion(), Now: time.Now().UnixMilli(), Canary: api.ToCanaryRequest(req.GetCanary()),
		Rollback: req.GetRollback(), Rebalance: req.GetRebalance(), ByLoad: req.GetRebalance(), Promote: req.GetPromote(),
		Run: req.GetRun(), Halt: req.GetHalt(), Resume: req.GetResume(), Stopped: req.Stopped,
		KeepPreviousSize: rights.OutgrowsWayBack(st, leader.UserOf(ctx), req),
	}
	if from := req.GetRoutesFrom(); len(from) > 0 {
		cmd.RoutesFrom = &from
	}
	if req.Replicas != nil {
		cmd.Replicas = new(int(req.GetReplicas()))
	}
	if req.GetSpec() == nil {
		return cmd, nil
	}
	sp, err := s.SpecIn(st, req.GetSpec())
	orderNetworks(st, &sp, req.GetRef())
	cmd.Spec, cmd.Restore, cmd.Resume = &sp, req.GetRestore() && current, req.GetResume() && current
	return cmd, err
}

// checkSteps refuses a request that asks for nothing, or for steps that exclude each other.
func checkSteps(req *shoalv1.UpdateServiceRequest) error {
	var steps []string
	add := func(asked bool, name string) {
		if asked {
			steps = append(steps, name)
		}
	}
	add(req.GetSpec() != nil || req.Replicas != nil || req.GetCanary() != nil, "a new spec, scale or canary")
	add(req.GetRollback(), "a rollback")
	add(req.GetRebalance(), "rebalancing")
	add(req.GetPromote(), "promoting a canary")
	add(req.GetRun(), "running a job")
	add(req.GetHalt(), "halting an update")
	add(req.GetResume() && req.GetSpec() == nil, "resuming an update")
	add(req.Stopped != nil, "a stop or a start")
	switch {
	case len(req.GetRoutesFrom()) > 0 && req.GetSpec() == nil:
		return errors.New("taking routes from other services needs a spec that has them")
	case len(steps) == 0:
		return errors.New("update of a service: neither a spec nor replicas are given")
	case len(steps) > 1:
		return fmt.Errorf("update of a service: %s can't be combined with %s", steps[1], strings.Join(append(steps[:1], steps[2:]...), " or "))
	}
	return nil
}
