package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// run is the task's life. When ctx ends it returns and leaves the task as it is,
// for the next agent to adopt.
func (r *runner) run(ctx context.Context, found *runtime.Status) {
	for again := true; again; found = nil {
		err := r.live(ctx, found)
		if ctx.Err() != nil {
			return
		}
		r.set(func() { r.adopting = false })
		again = false
		switch {
		case errors.Is(err, errAgain):
			again = r.anew(ctx, "", 0)
		case errors.Is(err, errMoved):
			again = r.anew(ctx, err.Error(), 0)
		case err != nil && r.persists():
			again = r.anew(ctx, err.Error(), 0)
		case errors.Is(err, runtime.ErrGone):
			r.state(spec.TaskShutdown, err.Error()) // the managers would keep a failed one for its owner, who is gone, too
		case err != nil:
			r.state(spec.TaskFailed, err.Error())
		}
		if !again {
			r.release(ctx)
			again = r.rest(ctx)
		}
		if ctx.Err() != nil {
			return
		}
	}
	r.linger(ctx)
	if ctx.Err() != nil {
		return
	}
	if !r.insist(ctx, "task can't be removed; trying again", r.rt.Remove) {
		return
	}
	r.mu.Lock()
	delete(r.runners, r.id)
	r.mu.Unlock()
	r.node.Publish()
}

// live runs the task until its program has ended and its final state is set;
// an error means that it could not be run.
func (r *runner) live(ctx context.Context, found *runtime.Status) error {
	r.mu.Lock()
	t := r.task
	r.mu.Unlock()
	running := found != nil && found.State == runtime.Running
	if s := t.Status.State; found == nil && s.Ended() && s != spec.TaskLost && t.Status.Run == t.Run {
		// It has run, and the runtime has lost it with its sandbox: the machine
		// was started anew before the release was told.
		r.set(func() { r.status = t.Status })
		return nil
	}
	if found == nil || found.State == runtime.Created {
		if why := r.unwanted(); why != "" {
			r.state(spec.TaskShutdown, why+" before it started")
			return nil
		}
		r.state(spec.TaskPreparing, "")
	}
	if found == nil && t.Spec.Owner.Foreign() && t.Status.State >= spec.TaskStarting {
		if _, err := os.Stat(t.Spec.Owner.Netns); err != nil {
			return runtime.ErrGone // the machine has restarted: don't wait for the container
		}
	}
	var other *runner // whose network it shares
	if found == nil && t.Spec.NetworkOf != "" {
		var err error
		if other, err = r.awaitShared(ctx, t.Spec.NetworkOf); other == nil {
			return err
		}
	}
	if found != nil && found.State == runtime.Exited {
		if r.again(*found) {
			return errAgain
		}
		r.ended(*found)
		return nil
	}

	if found == nil {
		// Its image, which may be another by now, fills in what was asked for, not what
		// it has filled in before.
		r.mu.Lock()
		if r.asked == nil {
			asked := t.Spec.Clone()
			r.asked = &asked
		}
		attach := t.Spec.Attach
		t.Spec = r.asked.Clone()
		t.Spec.Attach = attach
		r.mu.Unlock()
	}
	if found == nil && t.Service != "" && t.Spec.HasTemplates() {
		c, err := r.node.TemplateContext(t)
		if err != nil {
			return err
		}
		if t.Spec, err = t.Spec.Expand(c); err != nil {
			return err
		}
		r.mu.Lock()
		r.task.Spec = t.Spec
		r.mu.Unlock()
	}
	if err := r.needsIPv6(t); err != nil && !running {
		return err
	}
	sb := spec.Sandbox{Task: t.ID, Name: t.Name, Foreign: t.Spec.Owner.Foreign(), Handover: r.handover(t, running), NoLoopback6: t.Spec.DisablesIPv6("lo")}
	if found != nil {
		sb.Netns, sb.DNSPort = found.Sandbox.Netns, found.Sandbox.DNSPort
	} else {
		rt := runtime.Task{ID: t.ID, Name: t.Name, Netns: r.netns(t), Spec: t.Spec, Executor: runtime.ExecutorOf(t.Spec), Hostname: hostname(t),
			Keep: t.Service == "" && !t.Spec.AutoRemove}
		err := r.prepare(ctx, &rt)
		if err == nil {
			// What its image says is the task's from now on.
			t.Spec = rt.Spec
			r.set(func() { r.task.Spec = rt.Spec })
			rt.Files, err = r.files(ctx, t)
		}
		if err != nil {
			if r.unwanted() != "" && ctx.Err() == nil {
				r.state(spec.TaskShutdown, r.unwanted()+" before it started")
				return nil
			}
			return err
		}
		r.mu.Lock()
		asked := r.asked
		r.mu.Unlock()
		rt.ResolvConf, rt.Hosts, rt.Data = resolvConf(t.Spec, r.cfg.Search()), hosts(t, r.cfg.HostAddr), encodeTask(t, asked)
		if other != nil {
			other.share(&rt)
		}
		if t.Spec.Image != "" && r.cfg.Docker != nil {
			rt.Docker = dockerSources(t.Spec.Mounts, r.cfg.DockerSocket, usualDocker)
		}
		made, err := r.rt.Create(ctx, rt)
		if err != nil {
			return err
		}
		sb.Netns, sb.DNSPort = made.Netns, made.DNSPort
	}
	r.mu.Lock()
	r.ns = sb.Netns
	r.mu.Unlock()
	if sb.Netns != "" {
		if err := r.serveDNS(ctx); err != nil {
			return err
		}
	}
	if err := r.serveDocker(ctx); err != nil {
		return fmt.Errorf("socket of Docker's API: %w", err)
	}
	r.lookAtBackend(ctx)
	fit := r.firstFitness(ctx, t, sb.Netns != "", running)
	first := spec.EndpointStarting
	if running {
		switch {
		case fit.paused || r.unwanted() != "" || fit.ill != "" || fit.deaf != "":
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

	if err := r.takeShared(ctx, t); err != nil && !running && r.unwanted() == "" {
		return err
	}
	if !running {
		err := r.whileWanted(ctx, wireSlowly, func(ctx context.Context) error { return r.node.Wired(ctx, t) })
		if err != nil && r.unwanted() == "" {
			return err
		}
		r.noteWired(joined(t.Attachments), false)
		err = r.whileWanted(ctx, routeTimeout, r.told)
		if err != nil {
			r.log.Debug("starting a task before every node confirmed its route", "task", t.Name, "missing", err)
		}
		if wait := time.Until(time.UnixMilli(t.NotBefore)); t.NotBefore > 0 && wait > 0 && r.unwanted() == "" {
			r.state(spec.TaskPreparing, fmt.Sprintf("waiting %s before it starts again", wait.Round(time.Millisecond)))
			r.waitUnless(ctx, wait)
		}
		if ctx.Err() != nil {
			return nil
		}
		if why := r.unwanted(); why != "" {
			r.state(spec.TaskShutdown, why+" before it started")
			return nil
		}
		r.state(spec.TaskStarting, "")
		if err := r.rt.Start(ctx, t.ID); err != nil {
			if st, serr := r.programState(ctx); serr == nil && st.State == runtime.Exited {
				r.set(func() { r.status.ExitCode = st.ExitCode })
			}
			return err
		}
	}
	return r.watch(ctx)
}
