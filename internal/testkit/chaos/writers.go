package chaos

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/chaos/observer"
)

// This file has the single writers of a round of deploys. Each logs to the journal whenever it writes.

const writeEvery = 200 * time.Millisecond

func (r *deploys) writerName() string    { return fmt.Sprint("writer", r.w.Rounds) }
func (r *deploys) writerVersion() string { return r.writerName() + "-v1" }

// startWriters makes a slot for each node, so that every fault hits one writer and spares another.
func (r *deploys) startWriters(ctx context.Context) {
	o := &order{kind: scaling, args: r.createLine(r.writerName(), "--single-writer", "--replicas", strconv.Itoa(len(r.w.model.active())),
		"--env", observer.VersionVar+"="+r.writerVersion(), "--env", observer.WriteVar+"="+writeEvery.String())}
	r.give(ctx, o, 0)
	if !o.ok && ctx.Err() == nil {
		r.problem("%s, without a fault: %s", o, o.Error)
	}
}

// writes reports whether a run has written a moment ago.
func writes(run observer.Run) bool { return time.Since(run.Last) < scaled(5*writeEvery) }

// writersByNode returns the writers that write now.
func (r *deploys) writersByNode() map[string][]observer.Run {
	nodes, writers := r.nodesOfNamespaces(), map[string][]observer.Run{}
	for _, run := range r.runs(r.writerVersion()) {
		if n := nodes[run.Netns]; n != "" && writes(run) {
			writers[n] = append(writers[n], run)
		}
	}
	return writers
}

// spared returns the writers that must go on: those of healthy nodes, if most managers are well. The scene is locked.
func (r *deploys) spared(writers map[string][]observer.Run) (runs []observer.Run) {
	for _, n := range sorted(writers) {
		if !r.leaderless && !slices.Contains(r.away, n) && n != r.drainable {
			runs = append(runs, writers[n]...)
		}
	}
	return runs
}

// checkWriters wants no two writers of a slot to have overlapped, and some writers to write still.
func (r *deploys) checkWriters(ctx context.Context, spared []observer.Run) {
	r.verdict(ctx, observer.Overlap(r.runs(r.writerVersion())), "a single writer has run twice")
	asked := time.Now()
	err := until(ctx, scaled(5*time.Second), func() error {
		for _, run := range r.runs(r.writerVersion()) {
			if slices.ContainsFunc(spared, run.Same) && run.Last.Before(asked) {
				return fmt.Errorf("%s last wrote at %.1f s", run.Host, run.Last.Sub(r.w.began).Seconds())
			}
		}
		return nil
	})
	r.verdict(ctx, err, "with %s, most managers are well, but a single writer on a healthy node has stopped", r.w.lasting())
}
