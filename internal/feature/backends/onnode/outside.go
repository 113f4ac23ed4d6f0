// Package onnode checks the servers outside of the cluster that the services on this node's networks have as backends.
// The node balances by its own results, because the way to a server differs between nodes.
package onnode

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/spec"
)

// maxFaults bounds the servers that one report names as unreachable.
const maxFaults = 50

// Config is what a Watcher needs of its node.
type Config struct {
	Dial       backends.Dial // nil: the node checks nothing, and goes by the leader's results
	Assignment func() *assignment.Assignment
	Changed    func() // is called after each new result
}

// Watcher implements dataplane.Checks.
type Watcher struct {
	*backends.Checker
	cfg Config

	mu       sync.Mutex
	services []*spec.Service           // of the last View, those whose servers this node connects to
	told     map[netip.AddrPort]string // the leader's verdicts in that View
}

// New returns a Watcher. It checks nothing before Run.
func New(cfg Config) *Watcher {
	return &Watcher{Checker: backends.NewChecker(cfg.Dial, cfg.Changed), cfg: cfg}
}

// Follow implements dataplane.Checks.
func (w *Watcher) Follow(v *spec.View) {
	services := slices.DeleteFunc(slices.Clone(v.AllServices().With(spec.Backed)), func(s *spec.Service) bool {
		return !backends.Connects(s, v.Self)
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cfg.Dial == nil || len(services)+len(w.services) == 0 {
		return
	}
	want, told := backends.Paces{}, map[netip.AddrPort]string{}
	for _, s := range services {
		least := backends.IntervalFor(checkers(w.cfg.Assignment(), s))
		for _, server := range s.Outside.Servers {
			if at, every := backends.CheckOf(&s.Spec, server); every > 0 && len(backends.StandIns(v, server)) > 0 {
				want.Add(at, backends.Pace{Every: max(every, least), Spread: least > backends.Interval})
				told[at] = server.Health
			}
		}
	}
	for at, health := range told {
		if want[at].Spread && health != w.told[at] {
			w.Forget(at) // the leader checks more often, so its news is the latest
		}
	}
	w.services, w.told = services, told
	w.Want(want)
}

// checkers returns how many nodes have one of a service's networks, at most.
func checkers(a *assignment.Assignment, s *spec.Service) (nodes int) {
	if !a.IsLarge() || len(s.Spec.BackendConstraints) > 0 {
		return 0 // too few to matter
	}
	everywhere := a.AllServices().With(spec.Exposed)
	for _, on := range s.Spec.Networks {
		if slices.ContainsFunc(everywhere, func(e *spec.Service) bool { return e.EntersBy(on.Network) }) {
			return len(a.Nodes)
		}
		nodes += len(a.Hosts[on.Network])
	}
	return min(nodes, len(a.Nodes))
}

// Applied calls applied, and again after the first checks of new servers. So a command that waits for this node learns
// what it can't reach.
func (w *Watcher) Applied(ctx context.Context, applied func(context.Context) error) error {
	if err := applied(ctx); err != nil || !w.Pending() {
		return err
	}
	const poll = 10 * time.Millisecond
	for end := time.Now().Add(backends.FirstVerdict); w.Pending() && time.Now().Before(end); {
		if !sleep.For(ctx, poll) {
			return ctx.Err()
		}
	}
	return applied(ctx)
}

// Report tells the leader which servers this node reaches, and which it doesn't although they are up.
func (w *Watcher) Report(req *shoalv1.ReportRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	faults, missed := 0, map[string]string{}
	for _, s := range w.services {
		for _, server := range s.Outside.Servers {
			target, every := backends.CheckOf(&s.Spec, server)
			v, checked := w.Verdict(target)
			at := target.String()
			if checked && !v.Up && len(s.Spec.BackendConstraints) > 0 {
				missed[at] = v.Why
			}
			switch {
			case every == 0:
			case v.Up:
				req.ReachedBackends = append(req.ReachedBackends, at)
			case checked && server.Health == spec.BackendUp && server.Leaving == "" && faults < maxFaults:
				faults++
				req.Faults = append(req.Faults, &shoalv1.ReportRequest_Fault{Object: s.ID,
					Message: fmt.Sprintf("can't reach backend %s: %s", server, v.Why),
					Cause:   api.Cause(cause.New(cause.BackendDown, cause.Address, at))})
			}
		}
	}
	if len(missed) > 0 {
		req.MissedBackends = missed
	}
}
