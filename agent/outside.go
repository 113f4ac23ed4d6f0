package agent

import (
	"context"
	"errors"

	"github.com/shoalnet/shoal/agent/internal/address"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/identity"
)

// checkOutside says why the node doesn't work in a cluster.
func (a *Agent) checkOutside(ctx context.Context, _ *doctor.Node, r *doctor.Report) {
	a.memberR.RLock()
	unfit := a.unfit
	a.memberR.RUnlock()
	var lost *identity.LostError
	var newer *identity.NewerError
	if errors.As(unfit, &lost) || errors.As(unfit, &newer) || errors.Is(unfit, address.ErrElsewhere) {
		r.Add("identity", doctor.Error(unfit.Error(), ""))
	} else if unfit != nil {
		r.Add("certificate", doctor.Error(unfit.Error(), "run 'shoal leave --force', then 'shoal init' or 'shoal join'"))
	} else if names := a.strays(ctx); len(names) > 0 {
		r.Add("tasks", doctor.Error(straysMessage(names), straysHint))
	} else if a.identity().Solo && a.current() != nil {
		r.Add("cluster", doctor.Warn("this node is in no cluster, so it runs only the containers of Docker's clients",
			"run 'shoal init' for a new cluster, which takes these over"))
	} else if f := a.startFinding(); f != nil {
		r.Add("cluster", *f)
	} else {
		r.Add("cluster", doctor.Warn("this node is in no cluster, so it runs no tasks", "run 'shoal init' for a new cluster, or 'shoal join'"))
	}
}

// startFinding says why this node's part in its cluster doesn't start; nil if the node is in
// no cluster.
func (a *Agent) startFinding() *doctor.Finding {
	a.memberR.RLock()
	defer a.memberR.RUnlock()
	switch {
	case a.ident.Get().Cluster.ID == "":
		return nil
	case a.startErr == nil:
		return new(doctor.Warn("this node's part in its cluster is still starting", "wait a few seconds"))
	}
	hint := "the agent retries every second; its log is in 'journalctl -u shoal'"
	if lost, ok := errors.AsType[*address.LostError](a.startErr); ok {
		hint = lost.Hint()
	}
	return new(doctor.Error("this node can't start its cluster services (its tasks continue): "+doctor.OneLine(a.startErr.Error()), hint))
}
