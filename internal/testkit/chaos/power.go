package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const powerCut = "power-cut"

// bootTime is how long nodes that boot without managers may take to serve: they wait 5 s for a manager, start their
// replicas, and notice which nodes are still off.
const bootTime = 30 * time.Second

// cutAllPower takes the power of all nodes, and boots them in a random order. Before a majority of the managers is
// back, the nodes that are up must serve their replicas.
func (w *world) cutAllPower(ctx context.Context) (*fault, error) {
	l, err := w.lists(ctx, w.caughtUp)
	if err != nil {
		return nil, err
	}
	order := sorted(w.model.nodes)
	w.rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	w.say("  fault: all nodes lose their power, and boot in the order %s", strings.Join(order, ","))
	for _, t := range w.model.tasks {
		t.ended = true
	}
	if err := w.lab.PowerCut(ctx); err != nil {
		return nil, err
	}
	managers, up := w.model.managers(), 0
	for i, n := range order {
		if slices.Contains(managers, n) {
			if up++; up == len(managers)/2+1 {
				if err := w.serveAlone(ctx, l, order[:i]); err != nil {
					return nil, err
				}
			}
		}
		if err := w.lab.Start(ctx, n); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// serveAlone wants nodes that have booted without a leader to run the replicas that they had, with their addresses,
// names and ports. l is from before the power cut.
func (w *world) serveAlone(ctx context.Context, l lists, booted []string) error {
	if !slices.ContainsFunc(w.public(), func(n string) bool { return slices.Contains(booted, n) }) {
		booted = w.ofOneSite(booted) // without a relay, sites don't find each other
	}
	l.tasks = slices.DeleteFunc(slices.Clone(l.tasks), func(t taskInfo) bool {
		return !slices.Contains(booted, t.NodeName) || w.model.tasks[t.Name] != nil
	})
	began := time.Now()
	if err := until(ctx, scaled(bootTime), func() error { return w.probe(ctx, l, booted, 20).err() }); err != nil {
		return fmt.Errorf("%s have booted without a leader:\n%w", strings.Join(booted, ", "), err)
	}
	w.say("  %s serve without a leader, after %s", strings.Join(booted, ","), time.Since(began).Round(100*time.Millisecond))
	return nil
}

// ofOneSite returns the nodes that share the site of the first.
func (w *world) ofOneSite(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return w.labNode(n).Site != w.labNode(nodes[0]).Site })
}
