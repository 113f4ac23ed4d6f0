package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/testkit/chaos/workload"
)

// leaderKinds are the faults that can be aimed at the leader.
var leaderKinds = []string{"kill-agent", "power-loss", "stop-agent", "partition"}

// changesPerFault is how many changes a new leader makes before the old one returns.
const changesPerFault = 30

// hitLeaders gives each of Options.LeaderFaults to the leader of the moment. It waits for progress, not
// for times, so it is short on an idle machine and tests the same on a busy one.
func (w *world) hitLeaders(ctx context.Context, clients *workload.Workload) {
	if len(w.model.usable()) == 0 {
		w.netCreate(ctx)
	}
	if len(w.model.usable()) == 0 {
		w.problem("a cluster without faults can't create a network")
		return
	}
	w.svcCreate(ctx, 1)
	for _, name := range w.o.LeaderFaults {
		if err := w.hitLeader(ctx, clients, name); err != nil {
			if ctx.Err() == nil {
				w.problem("%s of the leader: %v", name, err)
			}
			return
		}
	}
}

func (w *world) hitLeader(ctx context.Context, clients *workload.Workload, name string) error {
	var leader string
	if err := until(ctx, scaled(quietTime), func() (err error) {
		leader, err = w.leader(ctx)
		return err
	}); err != nil {
		return err
	}
	w.target = leader
	f, err := w.inject(ctx, kinds[slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })])
	w.target = ""
	if err != nil {
		return err
	}
	err = w.awaitChanges(ctx, clients, w.well(), changesPerFault)
	if names := w.model.sureServices(); err == nil && len(names) > 0 {
		w.svcUpdate(ctx, pick(w, names))
	}
	if w.heal(ctx, f); err != nil {
		return fmt.Errorf("while the fault lasts: %w", err)
	}
	if err := w.awaitChanges(ctx, clients, []string{leader}, 1); err != nil {
		return fmt.Errorf("after the fault: %w", err)
	}
	return nil
}

// leader returns the name of the leader.
func (w *world) leader(ctx context.Context) (string, error) {
	ns, err := list[nodeInfo](ctx, w, w.model.managers()[0], "node", "ls")
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(ns, func(n nodeInfo) bool { return n.Leader }); i >= 0 {
		return ns[i].Name, nil
	}
	return "", errors.New("node ls shows no leader")
}
