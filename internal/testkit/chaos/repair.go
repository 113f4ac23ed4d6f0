package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// This file gives a quiet cluster the faults of the mesh one at a time, and checks that the mesh repairs each.

const (
	// repairTime is how long traffic between two nodes may pause.
	repairTime = 5 * time.Second
	// replaceTime is longer than a node must be silent for the leader to replace its tasks.
	replaceTime = 12 * time.Second
	// steadyTime is how long all traffic must flow for a repair to count as finished.
	steadyTime = 2 * time.Second
)

// checkRepairs wants traffic to flow again after each fault and after its end, and all tasks to stay. A dead relay's
// own traffic and tasks don't count.
func (w *world) checkRepairs(ctx context.Context) error {
	before := w.seen.tasks
	traffic, err := w.startFlows(ctx, before)
	if err != nil {
		return err
	}
	defer traffic.stop()
	if p, ok := traffic.await(ctx, nil, scaled(quietTime)); !ok {
		return fmt.Errorf("no steady traffic before the first fault: %s", p)
	}
	var dead *fault
	last := time.Now()
	repaired := func(what string, without []string) error {
		last = time.Now()
		limit := scaled(repairTime)
		p, ok := traffic.await(ctx, without, 3*limit)
		if !ok || p.length > limit {
			return fmt.Errorf("after %s: %s, want at most %s", what, p, limit.Round(100*time.Millisecond))
		}
		w.Repairs++
		w.say("  repaired: %s: %s", what, p)
		return nil
	}
	for _, k := range w.enabled(false) {
		if k.labs != onlyMesh {
			continue
		}
		f, err := w.inject(ctx, k)
		if err != nil {
			return fmt.Errorf("fault %s: %w", k.name, err)
		}
		var without []string
		if f != nil && f.off {
			dead, without = f, f.nodes
		}
		if err := repaired(k.name, without); err != nil {
			return err
		}
		if f != nil && !f.off {
			w.heal(ctx, f)
			if err := repaired("the end of "+k.name, nil); err != nil {
				return err
			}
		}
	}
	sleep.For(ctx, replaceTime-time.Since(last))
	if dead != nil {
		before = slices.DeleteFunc(slices.Clone(before), func(t taskInfo) bool { return slices.Contains(dead.nodes, t.NodeName) })
	}
	if err := w.checkSameTasks(ctx, before); err != nil || dead == nil {
		return err
	}
	w.heal(ctx, dead)
	return repaired("the relay's return", dead.nodes)
}

// checkSameTasks wants the tasks that ran to be running still, with the same processes.
func (w *world) checkSameTasks(ctx context.Context, before []taskInfo) error {
	var now []taskInfo
	if err := until(ctx, scaled(quietTime), func() (err error) {
		now, err = w.listTasks(ctx, w.manager())
		return err
	}); err != nil {
		return err
	}
	var errs []error
	for _, was := range before {
		i := slices.IndexFunc(now, func(t taskInfo) bool { return t.ID == was.ID })
		switch {
		case !was.runs():
		case i < 0:
			errs = append(errs, fmt.Errorf("%s on %s is gone", was.Name, was.NodeName))
		case !now[i].runs() || now[i].Status.PID != was.Status.PID:
			errs = append(errs, fmt.Errorf("%s on %s was replaced: it is %s, wanted %s: %s",
				was.Name, was.NodeName, now[i].Status.State, now[i].Desired, now[i].Status.Message))
		}
	}
	return errors.Join(errs...)
}
