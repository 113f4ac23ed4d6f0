package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/chaos/observer"
)

// This file has the boot of a node that has missed a round's deploys, while no manager leads.

const lateBoot = "late-boot"

// jobTime is how long each run of the job takes. The node loses its power before that.
const jobTime = 8 * time.Second

// lateBoot takes a node's power while it runs a part of a job. After the deploys, most managers lose their power too, and
// the node boots with what it knew before.
func (w *world) lateBoot(ctx context.Context) (*fault, error) {
	r, n := w.deploys, pick(w, w.model.active())
	job, size := w.model.name("job"), len(w.model.active())
	version := job + "-v1"
	if err := w.did(ctx, w.manager(), "", r.createLine(job, "-d", "--mode", "replicated-job", "--replicas", strconv.Itoa(size),
		"--env", observer.VersionVar+"="+version, "--env", observer.DoneVar+"="+jobTime.String())...); err != nil {
		return nil, err
	}
	// The node must have stored the job. If the job is slow to start, the fault tests only the services.
	_ = until(ctx, jobTime, func() error {
		if runs := r.runs(version); len(runs) < size || time.Since(runs[0].Began) < jobTime/2 {
			return errors.New("the job is starting")
		}
		return nil
	})
	w.say("  fault: %s loses its power, and will boot without a leader", w.titled(ctx, n))
	f, err := w.fell(ctx, n, true)
	if err != nil {
		return nil, err
	}
	off := []string{n}
	f.afterDeploys = func(ctx context.Context) { off = r.bootAlone(ctx, n, version, size) }
	f.heal = func(ctx context.Context) error {
		for _, n := range off {
			if err := w.lab.Start(ctx, n); err != nil {
				return err
			}
		}
		return until(ctx, scaled(quietTime), func() error { return w.did(ctx, w.manager(), "not_found", "svc", "rm", job) })
	}
	return f, nil
}

// bootAlone boots a node without a leader. The nodes that stayed up must not use its outdated replicas, and it must not
// run a completed job again. bootAlone returns the nodes that are off afterwards.
func (r *deploys) bootAlone(ctx context.Context, n, job string, size int) (off []string) {
	w := r.w
	err := until(ctx, scaled(quietTime), func() error {
		done := slices.DeleteFunc(r.runs(job), func(run observer.Run) bool { return !run.Done || time.Since(run.Last) < scaled(time.Second) })
		if len(done) < size {
			return fmt.Errorf("%d of %d runs have completed", len(done), size)
		}
		return nil
	})
	if !r.verdict(ctx, err, "only %s is off, so want the job %s to complete", n, job) {
		return []string{n}
	}
	off = slices.DeleteFunc(slices.Clone(r.managers), func(m string) bool { return m == n })
	w.rng.Shuffle(len(off), func(i, j int) { off[i], off[j] = off[j], off[i] })
	off = off[:(len(r.managers)+1)/2]
	w.say("  fault: %s lose their power, and %s boots", strings.Join(off, ","), n)
	r.scene.Lock()
	r.away = slices.Concat(r.away, off)
	r.scene.Unlock()
	for _, m := range off {
		w.endTasksOf(m)
	}
	before := len(r.runs(job))
	if !r.verdict(ctx, errors.Join(w.lab.PowerCut(ctx, off...), w.lab.Start(ctx, n)), "boot %s", n) {
		return off
	}
	r.recheck(ctx, 12*time.Second+scaled(3*time.Second), n+" has booted without a leader")
	if runs := r.runs(job); len(runs) > before {
		r.problem("%s has booted without a leader. The job had completed, but %s has started again", n, runs[before].Host)
	}
	return off
}
