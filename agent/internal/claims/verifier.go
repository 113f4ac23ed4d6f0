package claims

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/spec"
)

// Managers is the call that a Verifier makes to the leader.
type Managers interface {
	CheckEndpoints(context.Context, *shoalv1.CheckEndpointsRequest) (
		*shoalv1.CheckEndpointsResponse, error)
}

// Config is what a Verifier needs of its node.
type Config struct {
	Cluster, Node string // IDs
	DataDir       string
	Managers      Managers
	Assignment    func() *assignment.Assignment
	Changed       func()      // is called when a verdict asks for a new View
	Saved         func(error) // gets the result of each write of given.json
	// Resting and Stretch are those of report.Reporter. They may be nil.
	Resting func() bool
	Stretch func(time.Duration) time.Duration
	Log     *slog.Logger
}

// Verifier decides which endpoints of other nodes count in this node's Views.
type Verifier struct {
	cfg    Config
	claims *claims
}

// New returns a Verifier that knows what an earlier agent has saved.
func New(cfg Config) *Verifier {
	v := &Verifier{cfg: cfg, claims: newClaims(cfg.Node, cfg.Log)}
	v.loadGiven()
	return v
}

// Begin starts a View. The function that it returns reports the endpoints to leave out.
func (v *Verifier) Begin() (refused func(spec.Endpoint) bool) {
	v.claims.begin()
	return v.claims.refused
}

// Unsettled returns the keys of the endpoints that may be judged otherwise than when they were last asked about.
func (v *Verifier) Unsettled() []spec.Endpoint { return v.claims.unsettled() }

// Dropped takes an endpoint that was asked about, and is gone.
func (v *Verifier) Dropped(e spec.Endpoint) { v.claims.dropped(e) }

// End takes the View that Begin has started.
func (v *Verifier) End(view *spec.View) { v.claims.end(view) }

// StandIn returns the confirmed form of an endpoint whose change has no verdict yet.
func (v *Verifier) StandIn(e spec.Endpoint) []spec.Endpoint { return v.claims.standIn(e) }

// Withheld reports whether an endpoint on one of the networks waits for the managers' verdict.
func (v *Verifier) Withheld(networks []string) bool { return v.claims.withheld(networks) }

// Run asks the managers until ctx ends.
func (v *Verifier) Run(ctx context.Context) {
	t := time.NewTimer(claimAgain)
	defer t.Stop()
	failed, disputed, rested := false, false, false
	for ticks := rand.N(claimRest); ; {
		old := false
		select {
		case <-ctx.Done():
			return
		case <-v.claims.wake:
		case <-t.C:
			if t.Reset(claimAgain); !v.cfg.Assignment().IsLarge() {
				t.Reset(sleep.UntilBeat(claimAgain))
			}
			ticks++
			rested = v.cfg.Assignment().IsLarge() || v.cfg.Resting != nil && v.cfg.Resting()
			disputed = disputed && v.claims.disputed()
			if old = !rested || ticks%claimRest == 0 || disputed; !old {
				continue
			}
		}
		keys, eps := v.claims.take(old)
		if len(keys) == 0 {
			continue
		}
		asked := time.Now()
		no, err := v.askClaims(ctx, eps)
		if err != nil && !failed && (rested || v.cfg.Assignment().IsLarge()) {
			v.claims.rested(asked)
		}
		failed, disputed = err != nil, disputed || len(no) > 0
		if ctx.Err() != nil {
			return
		}
		if v.claims.answered(keys, eps, no, err, time.Now()) {
			v.cfg.Changed() // which asks about what is left
		}
		if err != nil {
			v.cfg.Log.Debug("can't verify endpoints with the managers", "endpoints", len(eps), "error", err)
			sleep.For(ctx, 100*time.Millisecond)
			wake.Up(v.claims.wake)
		}
	}
}

func (v *Verifier) askClaims(ctx context.Context, eps []spec.Endpoint) (no map[uint32]bool, err error) {
	req := &shoalv1.CheckEndpointsRequest{Node: v.cfg.Node}
	for _, e := range eps {
		x := &shoalv1.CheckEndpointsRequest_Claim{Node: e.Node, Task: e.Task, TaskName: e.TaskName, Service: e.Service, Network: e.Network, Aliases: e.Aliases}
		x.Tenure, x.NotByWorker = e.Tenure, !e.ByWorker
		for _, a := range e.Addrs {
			x.Addrs = append(x.Addrs, a.String())
		}
		req.Claims = append(req.Claims, x)
	}
	limit := v.cfg.Assignment().Patience(claimTimeout)
	if v.cfg.Stretch != nil {
		limit = v.cfg.Stretch(limit)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	resp, err := v.cfg.Managers.CheckEndpoints(ctx, req)
	if err != nil {
		return nil, err
	}
	no = make(map[uint32]bool, len(resp.Wrong))
	for _, i := range resp.Wrong {
		no[i] = true
	}
	return no, nil
}
