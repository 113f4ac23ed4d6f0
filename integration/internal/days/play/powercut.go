package play

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// This file cuts the power of several nodes, and checks what they do without managers (promise 10).

// powerCut switches the step's nodes off at once, and boots them in their order. With --slowly, a node that boots while
// the managers lack their majority gets the time to start its replicas.
func (t *turn) powerCut(ctx context.Context) error {
	var off []*world.Node
	for _, name := range t.args {
		if n := t.world.Node(name); n != nil && name != t.off && !slices.Contains(off, n) {
			off = append(off, n)
		}
	}
	if t.Has("--slowly") && !sleep.For(ctx, t.world.Unsaved) {
		return ctx.Err()
	}
	if err := world.PowerCut(off); err != nil {
		return err
	}
	for len(off) > 0 {
		n := off[0]
		off = off[1:]
		if err := n.Start(); err != nil {
			return err
		}
		if err := t.unlock(ctx, n); err != nil {
			return err
		}
		if t.Has("--slowly") && !t.hasMajority(off) {
			t.awaitAlone(ctx, n.Name)
		}
	}
	return nil
}

// hasMajority reports whether most managers are on, without some nodes.
func (t *turn) hasMajority(without []*world.Node) bool {
	managers := where(t.world.Nodes, func(n *world.Node) bool { return t.before.nodes[n.Name].GetRole() == "manager" })
	return 2*len(where(managers, func(n *world.Node) bool { return n.Name != t.off && !slices.Contains(without, n) })) > len(managers)
}

// awaitAlone waits until a node runs the replicas that it had, and notes those that break the promise.
func (t *turn) awaitAlone(ctx context.Context, node string) {
	single := func(p program) bool { return t.before.services[p.service].task(p).GetSpec().GetSingleWriter() }
	missing := where(t.before.programs, func(p program) bool { return p.node == node && p.healthy && p.role != plan.Job && !single(p) })
	var now truth
	_ = world.Await(ctx, func() error { // checkAlone reports what is left
		now = t.witness.read()
		missing = where(missing, func(p program) bool {
			return !slices.ContainsFunc(now.starts, func(m moment) bool { return m.task == p.task })
		})
		if len(missing) > 0 {
			return errors.New("replicas are missing")
		}
		return nil
	})
	t.stranded = append(t.stranded, missing...)
	for _, m := range now.starts {
		if m.node == node && single(m.program) {
			t.unleased = append(t.unleased, m.program)
		}
	}
}

func (t *turn) checkAlone() {
	for _, p := range t.stranded {
		t.report("10/not-restarted", p.service, nil, "%s didn't start after the boot, while no manager answered", p)
	}
	for _, p := range t.unleased {
		t.report("10/no-lease", p.service, nil, "the single writer %s started while no manager answered", p)
	}
}

// unlock gives a manager that has just started its key, if it needs one. It may have missed the last keys.
func (t *turn) unlock(ctx context.Context, n *world.Node) error {
	if _, err := os.Stat(filepath.Join(n.DataDir(), "lock.json")); err != nil || t.before.nodes[n.Name].GetRole() != "manager" {
		return nil
	}
	return world.Await(ctx, func() error {
		info, err := n.API.Local.Info(ctx, &shoalv1.InfoRequest{})
		if err != nil || !info.Locked {
			return errors.Join(errors.New("the manager doesn't ask for its key"), err)
		}
		for _, key := range slices.Backward(t.keys) {
			if err = t.world.Run(ctx, world.Command{Node: n, Args: []string{"shoal", "unlock"}, Input: key}).Err(); err == nil {
				break
			}
		}
		return err
	})
}
