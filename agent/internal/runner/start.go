package runner

import (
	"cmp"
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// announceFirst publishes the task's sandbox and the first state of its endpoints. running is true for a program
// that an earlier agent started.
func (r *runner) announceFirst(ctx context.Context, t spec.Task, sb spec.Sandbox, running bool) {
	fit := r.firstFitness(ctx, t, sb.Netns != "", running)
	first := spec.EndpointStarting
	if running {
		switch {
		case keepsAliases(t) && r.unwanted() == "" && (fit.paused || fit.ill != noCause):
			first = spec.EndpointStarting
		case fit.paused || r.unwanted() != "" || fit.ill != noCause || fit.deaf != noCause:
			first = spec.EndpointDraining
		case !fit.quiet:
			first = spec.EndpointActive
		case fit.idle:
			first = spec.EndpointIdle
		}
	}
	r.set(func() {
		r.adopting, r.fit = false, fit
		if r.endpoint = &first; sb.Netns != "" {
			r.sandbox = &sb
		}
	})
}

// startProgram waits for the task's network and for its restart delay, and then starts its program.
func (r *runner) startProgram(ctx context.Context, t spec.Task) error {
	err := r.whileWanted(ctx, wireSlowly, func(ctx context.Context) error { return r.node.Wired(ctx, t) })
	if err == nil && t.Service == "" && r.cfg.HeldPort != nil {
		err = r.cfg.HeldPort(t.ID)
	}
	if err != nil && r.unwanted() == "" {
		return err
	}
	r.readdress(ctx, t)
	r.noteWired(joined(t.Attachments), false)
	if err := r.whileWanted(ctx, r.cfg.routeWait(), r.told); err != nil {
		r.log.Debug("starting a task before every node confirmed its route", "task", t.Name, "missing", err)
	}
	if wait := time.Until(time.UnixMilli(t.NotBefore)); t.NotBefore > 0 && wait > 0 && r.unwanted() == "" {
		r.state(spec.TaskPreparing, cause.Progressf("waiting %s before it starts again", wait.Round(time.Millisecond)))
		r.waitUnless(ctx, wait)
	}
	if err := r.awaitLease(ctx, t); err != nil {
		return err
	}
	defer r.setLeased(false)
	if ctx.Err() != nil || r.cancelled() {
		return errNotStarted
	}
	r.state(spec.TaskStarting, noCause)
	if !r.awaitGoAhead(ctx) {
		return errNotStarted
	}
	err = r.rt.Start(ctx, t.ID)
	if err == nil {
		r.programStarted(ctx)
	} else if st, serr := r.programState(ctx); serr == nil && st.State == runtime.Exited {
		err = cause.Wrap(cmp.Or(cause.In(err), cause.New(cause.CantStart)), err)
		r.set(func() {
			r.status.ExitCode, r.program.ExitCode, r.program.Err = st.ExitCode, st.ExitCode, cause.Failure(err)
		})
	}
	return err
}
