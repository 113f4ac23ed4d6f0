// Package rollout changes services in the order of their dependencies, and waits until they run.
// One loop follows all services with one stream, so independent services advance side by side.
package rollout

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// Condition is what a service must have reached before another one changes.
type Condition int

// Conditions.
const (
	// Started holds once a replica's program has started. If none starts, the dependent service
	// is changed anyway: a swarm would run it too.
	Started Condition = iota
	// Healthy holds once the update is complete, and all replicas run and pass their health checks.
	Healthy
	// Completed holds once all replicas have exited with status 0.
	Completed
)

// Need is a dependency on another Unit.
type Need struct {
	Service   string
	Condition Condition
	Optional  bool // a failure is only a warning
}

// Unit is one service of a rollout.
type Unit struct {
	Name  string
	Needs []Need
	// Service is the service before the rollout, or nil.
	Service *shoalv1.Service
	// Canary makes the rollout wait for the service's canary, if it has one: for its share, or for the verdict.
	Canary bool
	// Change creates or updates the service. It is nil if the service stays as it is.
	Change func(context.Context) (*shoalv1.Service, error)
	// Finish makes a second change, once the service runs. It may be nil.
	Finish func(context.Context) (*shoalv1.Service, error)
}

// Watcher reports the services of all units with their tasks, like [client.Watcher].
type Watcher interface {
	Next(context.Context) (*shoalv1.WatchResponse, error)
}

// Options of [Run].
type Options struct {
	// Detach returns after the last change. Only the conditions Healthy and Completed are waited for.
	Detach bool
	// Timeout bounds the wait for each service. 0: bounds that depend on the service's progress.
	Timeout time.Duration
	// Progress is called when a service's progress has changed, Warn with each warning.
	Progress func(service string, now client.Convergence)
	Warn     func(string)
	// Rollback words the errors for the rollback of a stack.
	Rollback bool
}

// awayAfter is how long the managers may be unreachable before that is reported.
const awayAfter = 3 * time.Second

type rollout struct {
	Options
	units  []*unit // dependencies first
	byName map[string]*unit

	// The last report, by the ID of the service.
	services map[string]*shoalv1.Service
	tasks    map[string][]*shoalv1.Task
}

// Run changes the units, whose Needs must have no cycle, and waits until all of them run. A
// service that fails holds back only the services that need it. Run returns the changed
// services, and an error for each service that failed or was held back.
func Run(ctx context.Context, w Watcher, units []Unit, o Options) ([]*shoalv1.Service, error) {
	r := &rollout{Options: o, byName: map[string]*unit{}}
	for _, u := range Ordered(units) {
		r.byName[u.Name] = &unit{Unit: u}
		r.units = append(r.units, r.byName[u.Name])
	}
	for _, u := range r.units {
		for _, n := range u.Needs {
			other := r.byName[n.Service]
			other.mustEnd = other.mustEnd || n.Condition == Completed
		}
	}
	err := r.run(ctx, w)
	var changed []*shoalv1.Service
	for _, u := range r.units {
		if u.begun() && u.Change != nil {
			changed = append(changed, u.Service)
		}
	}
	return changed, errors.Join(append(r.failures(), err)...)
}

// Ordered returns the units with each one after those that it needs, and otherwise in their order.
func Ordered(units []Unit) []Unit {
	left := map[string]Unit{}
	for _, u := range units {
		left[u.Name] = u
	}
	var out []Unit
	var add func(name string)
	add = func(name string) {
		u, ok := left[name]
		if !ok {
			return
		}
		delete(left, name)
		for _, n := range u.Needs {
			add(n.Service)
		}
		out = append(out, u)
	}
	for _, u := range units {
		add(u.Name)
	}
	return out
}

func (r *rollout) run(ctx context.Context, w Watcher) error {
	heard, told := time.Now(), ""
	for {
		open, err := r.advance(ctx)
		if err != nil {
			return errors.Join(err, r.left())
		}
		if !open {
			return nil
		}
		now, err := w.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return errors.Join(errors.New("interrupted: the changes made so far stay in effect"), r.left())
		case err == nil:
			heard, told = time.Now(), ""
			r.observe(now)
		case !client.IsRetryable(err) || time.Since(heard) > stallTimeout:
			return errors.Join(fmt.Errorf("the progress of the services is unknown: %s", client.Message(err)), r.left())
		default:
			if time.Since(heard) > awayAfter && told != client.Message(err) {
				told = client.Message(err)
				r.Warn(told + ": waiting")
			}
			sleep.For(ctx, 200*time.Millisecond)
		}
	}
}

// advance makes all changes that are due, and reports whether anything is left to wait for.
func (r *rollout) advance(ctx context.Context) (open bool, err error) {
	for _, u := range r.units {
		if !u.begun() && u.heldBy == nil && r.ready(u) {
			if err := u.begin(ctx, u.Change); err != nil {
				return false, err
			}
			if u.Change == nil { // no new report follows
				r.look(u)
			}
		}
		if finish := u.Finish; finish != nil && u.begun() && (u.done || r.Detach) {
			u.Finish = nil
			if err := u.begin(ctx, finish); err != nil {
				return false, err
			}
		}
		switch {
		case u.heldBy != nil:
		case r.Detach:
			open = open || !u.begun() && u.Change != nil
		default:
			open = open || !u.done && u.err == nil
		}
	}
	return open, nil
}

// ready reports whether a unit's needs are met. It sets heldBy if one never will be.
func (r *rollout) ready(u *unit) bool {
	ready := true
	var warnings []string
	for _, n := range u.Needs {
		other := r.byName[n.Service]
		switch {
		case other.heldBy != nil && !n.Optional:
			u.heldBy = other.heldBy
			return false
		case other.heldBy != nil:
			warnings = append(warnings, other.Name+", which was held back")
		case !other.begun():
			ready = false
		case other.reached(n.Condition), n.Condition == Started && r.Detach:
		case n.Condition == Started && (other.err != nil || other.stuck):
			warnings = append(warnings, other.Name+", which has not started")
		case other.err == nil:
			ready = false
		case n.Optional:
			warnings = append(warnings, other.Name+", which has failed")
		default:
			u.heldBy = other
			return false
		}
	}
	if ready && u.Change != nil {
		for _, w := range warnings {
			r.Warn("service " + u.Name + " is deployed without " + w)
		}
	}
	return ready
}

// observe brings all units up to date.
func (r *rollout) observe(now *shoalv1.WatchResponse) {
	r.services, r.tasks = map[string]*shoalv1.Service{}, map[string][]*shoalv1.Task{}
	for _, s := range now.GetServices() {
		r.services[s.Id] = s
	}
	for _, t := range now.GetTasks() {
		r.tasks[t.Service] = append(r.tasks[t.Service], t)
	}
	for _, u := range r.units {
		switch {
		case !u.begun() || u.err != nil:
		case u.done:
			u.recheck(r.services[u.Service.GetId()])
		default:
			r.look(u)
		}
	}
}

// look judges a unit by the last report, and shows its progress.
func (r *rollout) look(u *unit) {
	was := u.now
	u.observe(r.services[u.Service.Id], r.tasks[u.Service.Id], r.Timeout)
	quiet := u.Change == nil && was.Line == "" && u.done && len(u.now.Faults) == 0 // it ran all along
	if !quiet && u.err == nil && (u.done || u.now.Line != was.Line || u.now.Reason != was.Reason) {
		r.Progress(u.Name, u.now)
	}
}

// failures returns an error for each failed unit, followed by the changes that it held back.
func (r *rollout) failures() (errs []error) {
	held := map[*unit][]string{}
	for _, u := range r.units {
		if u.heldBy != nil && u.Change != nil {
			held[u.heldBy] = append(held[u.heldBy], u.Name)
		}
	}
	for _, u := range r.units {
		switch names := held[u]; {
		case len(names) > 0:
			errs = append(errs, fmt.Errorf("%w\nnot deployed because of depends_on %s: %s", u.err, u.Name, strings.Join(names, ", ")))
		case u.err != nil && !r.Detach:
			errs = append(errs, u.err)
		}
	}
	return errs
}

// left returns an error that names the changes that an aborted rollout hasn't made, or nil.
func (r *rollout) left() error {
	var names []string
	for _, u := range r.units {
		if u.Change != nil && u.heldBy == nil && (!u.begun() || u.Finish != nil) {
			names = append(names, u.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	if r.Rollback {
		return fmt.Errorf("not rolled back: %s", spec.Few(names))
	}
	return fmt.Errorf("not deployed: %s: deploy again to continue", spec.Few(names))
}
