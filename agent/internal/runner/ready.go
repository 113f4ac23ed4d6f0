package runner

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of the look after a program that runs.
const (
	// A look costs about 0.3 ms of processor, and a node may have hundreds of
	// replicas.
	listenInterval = time.Second            // between looks at whether it still listens
	doubtInterval  = 200 * time.Millisecond // while it does not
	slowAfter      = time.Minute            // without ever: looked at as rarely as one that does
	deafAfter      = 700 * time.Millisecond // without: shorter gaps are a server that accepts one at a time
	adoptCheck     = 2 * time.Second        // for the first health check of a task that was found running
	maxCheckOutput = 200                    // bytes of a check's output that are shown
)

var notListening = cause.New(cause.NotListening)

// fitness is what is known of a program that runs. It is guarded by Tasks.mu.
type fitness struct {
	quiet bool       // nothing of it has been open to be reached yet, as far as this agent knows
	idle  bool       // and it has had its time: it runs all the same
	heard bool       // it has listened as only servers do
	deaf  spec.Cause // it has listened and does not now
	ill   spec.Cause // its health check fails, or has not passed yet
	dead  spec.Cause // its health check has failed for too long, or it listens too late

	paused bool // its processes are frozen: nothing is known of it meanwhile
}

// health is what the health check says, in Docker's words; "" without one.
func (f fitness) health(t spec.Task) string {
	switch {
	case t.Spec.Health == nil:
		return ""
	case f.ill == noCause:
		return spec.HealthHealthy
	case f.ill.Code == cause.Unhealthy:
		return spec.HealthUnhealthy
	}
	return spec.HealthStarting
}

// firstFitness is what is known of a program that an earlier agent started, or
// that is yet to be: it is as well as its health check says now, if it has one, and
// in a VIP if it listens now.
func (r *runner) firstFitness(ctx context.Context, t spec.Task, netns, running bool) fitness {
	var f fitness
	if p, ok := r.rt.(runtime.Pauser); ok && running {
		f.paused = p.Paused(r.id)
	}
	if t.Service != "" && netns {
		// In the node's own namespace others listen, too, and nobody is balanced to.
		f.quiet = true
		if running {
			f.heard = t.Status.Listened
			up, err := r.rt.Listening(ctx, r.id, false)
			switch {
			case err != nil || up.Serves > 0 || !f.heard && (len(up.Maybe) > 0 || r.forwarding(t)):
				f.quiet = false
			case f.heard: // it may have connections
				f.quiet, f.deaf = false, notListening
			default:
				f.idle = t.Status.State == spec.TaskRunning
			}
		}
	}
	if h := t.Spec.Health; h != nil {
		f.ill = cause.New(cause.NotHealthyYet)
		if running && !f.paused {
			now := h.WithDefaults()
			now.Timeout = min(now.Timeout, adoptCheck)
			if r.check(ctx, now) == nil {
				f.ill = noCause
			}
		}
	}
	return f
}

// judge changes the fitness and wakes the runner when that makes a difference.
func (r *runner) judge(fn func(*fitness)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.fit
	if fn(&r.fit); r.fit != was {
		r.kick()
	}
}

// tell makes known how the program is: to the other nodes, whether it takes new
// connections, and to the managers. Connections that it has are its own affair.
//
// To run and to be in a VIP are two things. A replica is in one while its program
// listens; it runs when it listens, or has for readyTimeout not, as workers never
// do. One that takes the place of a replica that listens runs only when it listens:
// the other is stopped then.
//
// A replica that listens is said to run once every node's balancer has it: what
// waits for that, a person or an update about to stop another, may count on it.
func (r *runner) tell(ctx context.Context, st runtime.Status) {
	r.mu.Lock()
	f := r.fit
	why := cmp.Or(f.ill, f.deaf)
	first := r.status.State != spec.TaskRunning
	// Before the first time there are no connections to keep.
	fresh := r.endpoint == nil || *r.endpoint == spec.EndpointStarting || *r.endpoint == spec.EndpointIdle
	ep, state := spec.EndpointActive, spec.TaskRunning
	if f.paused {
		why = cause.Progressf("paused: takes no new connections")
	}
	switch {
	case why != noCause:
		if ep = spec.EndpointDraining; fresh || keepsAliases(r.task) {
			ep = spec.EndpointStarting
		}
		if first && !f.paused {
			state = spec.TaskStarting
		}
	case r.task.ListenWithin > 0 && first && r.looks() && !f.heard:
		ep, state = spec.EndpointStarting, spec.TaskStarting
		if f.idle || !f.quiet {
			why = cause.Progressf("does not listen yet, as the one did that it replaces: has %s", r.task.ListenWithin)
		}
	case f.quiet:
		ep = spec.EndpointStarting
		switch {
		case f.idle:
			ep, why = spec.EndpointIdle, cause.New(cause.Idle)
		case first:
			state = spec.TaskStarting
		}
	}
	if r.task.IsBackend() {
		_, why = r.backendEndpoint()
		f.heard = r.backend.listened
	}
	if st.Note != "" {
		why = cause.With(why, cause.Note, st.Note)
	}
	listened, health := r.status.Listened || f.heard, f.health(r.task)
	unannounced := r.task.Service != "" && r.task.Status.State < spec.TaskRunning && r.status.State < spec.TaskRunning
	moved := r.endpoint == nil || *r.endpoint != ep
	same := !moved && r.status.State == state && r.status.Message == cause.Text(why) && r.status.Listened == listened && r.status.Health == health && r.status.Paused == f.paused
	r.mu.Unlock()
	if same {
		return
	}
	if unannounced && state == spec.TaskRunning && r.cfg.Probed != nil && !r.probed {
		// Clients come, and the old replica stops, when this one runs. By then all must know whether they reach it.
		r.probed = true
		_ = r.whileWanted(ctx, probeTimeout, r.cfg.Probed)
		if now, err := r.programState(ctx); r.unwanted() == "" && ctx.Err() == nil && (err != nil || now.State != runtime.Exited) {
			r.tell(ctx, st)
		}
		return
	}
	r.set(func() {
		r.endpoint = &ep
		r.status.PID = st.PID
	})
	if moved && ep == spec.EndpointActive {
		if err := r.whileWanted(ctx, takeTimeout, r.told); err != nil && r.unwanted() == "" && ctx.Err() == nil {
			r.log.Warn("task is running before every node confirmed its endpoint", "task", r.name(), "missing", err)
		}
		if st, err := r.programState(ctx); ctx.Err() != nil || err == nil && st.State == runtime.Exited {
			return // watch sees to what comes next
		}
	}
	r.mu.Lock()
	if health != r.status.Health && health != "" && health != spec.HealthStarting {
		r.cfg.Journal.Container(r.task, "health_status: "+health)
	}
	r.status.Listened, r.status.Health, r.status.Paused = listened, health, f.paused
	r.status.Cause, r.status.Message = why, cause.Text(why) // a report must not have the new health with the old reason
	r.mu.Unlock()
	r.state(state, why)
}

// keepsAliases reports whether a task's aliases resolve while it is unhealthy or paused, as those of Docker's containers
// do. Its endpoint is then starting, not draining, so a healthy container with the same alias still goes first.
func keepsAliases(t spec.Task) bool { return t.Service == "" && t.Docker != "" }

// looks tells whether anybody looks where the program listens. Tasks.mu is held.
func (r *runner) looks() bool { return r.task.Service != "" && r.sandbox != nil }

// lookAfter follows the fitness of a program that runs until ctx ends.
func (r *runner) lookAfter(ctx context.Context) {
	r.mu.Lock()
	t, looks := r.task, r.looks()
	r.mu.Unlock()
	var wg sync.WaitGroup
	if looks {
		wg.Go(func() { r.watchListening(ctx, t) })
	}
	if t.Spec.Health != nil {
		wg.Go(func() { r.watchHealth(ctx, t.Service != "", t.Spec.Health.WithDefaults()) })
	}
	wg.Wait()
}
