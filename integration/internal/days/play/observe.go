package play

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// This file plays steps without the promises, which a release may break. Its outcomes are for comparison.

// OnRelease returns a Start with the program of a release.
func OnRelease(program string) Start {
	return func(ctx context.Context) (*world.World, error) { return world.ReleaseLab(ctx, Nodes, program) }
}

// Outcome is what a step has led to, without all that depends on IDs and on the choice of nodes.
type Outcome struct {
	Skipped bool
	Error   string // of the command; empty: it has succeeded
	Changed bool
	// Services has the healthy replicas of each service: their releases, and which writers lack acknowledged data.
	Services map[string]string
	IDs      map[string]string // of the services
	Tasks    []string          // of the programs that run, sorted
}

// The cluster is at rest after so long without a change. An update or a move that waits gets more time to go on.
const rest, longRest = 2500 * time.Millisecond, 8 * time.Second

// Observe carries out a step, and waits until nothing changes any more.
func (p *Player) Observe(ctx context.Context, step plan.Step) (Outcome, error) {
	resolved, fits := p.resolve(step)
	if !fits {
		return Outcome{Skipped: true}, nil
	}
	t := &turn{Player: p, Step: resolved, before: p.now}
	t.action, t.args = t.Action()
	var err error
	switch {
	case t.action == plan.Upgrade:
		err = p.world.Upgrade(ctx)
	case t.Fault():
		err = t.fault(ctx)
	default:
		t.command(ctx)
	}
	if err == nil {
		err = p.awaitRest(ctx)
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("%s: %w", resolved, err)
	}
	out := p.Outcome()
	if out.Changed = p.now.String() != t.before.String(); t.result.Code != 0 {
		out.Error = fmt.Sprintf("exit status %d: %s", t.result.Code, lastLine(t.result.Stderr))
	}
	return out, nil
}

// Outcome describes the cluster after the last step.
func (p *Player) Outcome() Outcome {
	out := Outcome{Services: map[string]string{}, IDs: map[string]string{}}
	for name, v := range p.now.services {
		var replicas []string
		for _, r := range v.healthy() {
			text := r.release + " of " + r.build
			if r.writes() && !r.current && !p.now.shared(r.volume) {
				text += " without its data"
			}
			replicas = append(replicas, text)
		}
		slices.Sort(replicas)
		out.Services[name], out.IDs[name] = fmt.Sprintf("[%s]", strings.Join(replicas, ", ")), v.GetId()
	}
	for _, r := range p.now.programs {
		if r.healthy {
			out.Tasks = append(out.Tasks, r.String()+" "+r.task)
		}
	}
	slices.Sort(out.Tasks)
	return out
}

// awaitRest returns when the state has stayed the same for a while, or after world.Patience.
func (p *Player) awaitRest(ctx context.Context) error {
	var last string
	since, deadline := time.Now(), time.Now().Add(world.Patience)
	for sleep.For(ctx, 300*time.Millisecond) {
		now, err := p.look(ctx)
		if err == nil {
			if p.now = now; now.String() != last || now.unsettled() {
				last, since = now.String(), time.Now()
			}
		}
		waits := len(p.now.moves) > 0 || p.now.anyService(service.updating)
		if quiet := time.Since(since); err == nil && (quiet > longRest || quiet > rest && !waits) || time.Now().After(deadline) {
			return err
		}
	}
	return ctx.Err()
}

// unsettled reports whether the managers don't know of a node's end or return yet, or a replica is on its way.
func (s *state) unsettled() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.nodes)), func(name string) bool {
		return (name != s.off) != (s.nodes[name].GetStatus() == spec.NodeReady)
	}) || s.anyService(func(v service) bool {
		return !s.hopeless(v) && len(v.tasks)-len(v.pending()) > len(v.healthy())
	})
}
