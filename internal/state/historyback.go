package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// WayBack is what a rollback of a stack does.
type WayBack struct {
	To       *Deploy
	Until    int64 // when the first change began that it undoes, in Unix milliseconds
	Services []spec.ServiceSpec
	Removed  []string    // names of services
	Blobs    []spec.Blob // without data
}

// WayBack returns how a stack returns to a deploy. With the number 0, that is the last one that ran well.
func (hs Histories) WayBack(stack string, to int, now int64) (WayBack, error) {
	h := hs.byStack[stack]
	if h == nil {
		return WayBack{}, noWayBack(stack, "it was deployed by Docker's client or an older Shoal: deploy the former files instead")
	}
	if to != 0 {
		i := slices.IndexFunc(h.Deploys, func(d *Deploy) bool { return d.Number == to })
		if i < 0 {
			return WayBack{}, failf(ErrNotFound, "stack %s has no deploy %d: 'shoal stack history %[1]s' lists those that are kept", stack, to)
		}
		return hs.whole(h, i, now), nil
	}
	if w := hs.undoOthers(h, now); len(w.Services) > 0 {
		return w, nil
	}
	i := h.lastGood()
	switch {
	case len(h.Deploys) == 1:
		return WayBack{}, noWayBack(stack, "its last deploy was its first")
	case i < 0:
		return WayBack{}, noWayBack(stack, "none has run well: choose one of 'shoal stack history "+stack+"' with --to")
	case h.hasGapAfter(i):
		return hs.whole(h, i, now), nil
	}
	return h.undoAfter(i), nil
}

func noWayBack(stack, why string) error {
	return failf(ErrNotFound, "stack %.80s has no former deploy to return to: %s", stack, why)
}

func (h *History) hasGapAfter(i int) bool {
	return h.Last().Number-h.Deploys[i].Number != len(h.Deploys)-1-i
}

// lastGood returns the index of the deploy that a plain rollback returns to, or -1.
func (h *History) lastGood() int {
	if last := h.Last(); last.Kind == spec.DeployRollback && !last.Chosen && !last.RanWell() { // it is tried again
		return slices.IndexFunc(h.Deploys, func(d *Deploy) bool { return d.Number == last.To })
	}
	changed := false // a deploy that has only retried the one before is undone with that one
	for i := len(h.Deploys) - 1; i > 0; i-- {
		d := h.Deploys[i]
		changed = changed || len(d.Undo)+len(d.UndoBlobs) > 0 || !d.RanWell()
		if changed && h.Deploys[i-1].RanWell() {
			return i - 1
		}
	}
	return -1
}

// undoAfter returns what the deploys after one have changed, as it was before. What other commands had made of it stays.
func (h *History) undoAfter(i int) WayBack {
	services, blobs := map[string]string{}, map[string]spec.Blob{}
	for _, d := range slices.Backward(h.Deploys[i+1:]) {
		maps.Copy(services, d.Undo)
		maps.Copy(blobs, d.UndoBlobs)
	}
	to, next := h.Deploys[i], h.Deploys[i+1]
	if next.To == to.Number && !next.RanWell() { // it has tried to undo what no deploy had changed
		for name, key := range to.Services {
			found := cmp.Or(next.Undo[name], next.Services[name])
			if found != "" && h.Spec(found).Task.Image != h.Spec(key).Task.Image {
				services[name] = key
			}
		}
	}
	return h.wayBack(to, next.Began, services, blobs)
}

// whole returns all services of a deploy. A secret or config goes back only if a later deploy has changed it, so a
// password that was changed by hand stays.
func (hs Histories) whole(h *History, i int, now int64) WayBack {
	to, later := h.Deploys[i], h.Deploys[i+1:]
	services, blobs := writable(to.Services), writable(to.Blobs)
	for _, v := range hs.servicesOf(h.Stack) {
		services[v.Spec.Name] = to.Services[v.Spec.Name]
	}
	maps.DeleteFunc(blobs, func(key string, _ spec.Blob) bool {
		return !h.hasGapAfter(i) && !slices.ContainsFunc(later, func(d *Deploy) bool { return d.UndoBlobs[key].Name != "" })
	})
	if len(later) > 0 {
		now = later[0].Began
	}
	return h.wayBack(to, now, services, blobs)
}

// undoOthers returns the services that have an image which no deploy has given them, as after 'docker stack deploy'. That
// counts as a deploy after the last one.
func (hs Histories) undoOthers(h *History, now int64) WayBack {
	last, services := h.Last(), map[string]string{}
	known := map[[2]string]bool{}
	for _, k := range h.Specs {
		known[[2]string{k.Spec.Name, k.Spec.Task.Image}] = true
	}
	for name, key := range last.Services {
		v := hs.s.serviceNamed(name)
		if v == nil || !last.RanWell() || slices.Contains(last.Canaries, name) {
			continue
		}
		if !known[[2]string{name, v.Spec.Task.Image}] {
			services[name] = key
		}
	}
	return h.wayBack(last, now, services, nil)
}

func (h *History) wayBack(to *Deploy, until int64, services map[string]string, blobs map[string]spec.Blob) WayBack {
	w := WayBack{To: to, Until: until}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		if key := services[name]; key == "" {
			w.Removed = append(w.Removed, name)
		} else {
			w.Services = append(w.Services, h.Spec(key))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(blobs)) {
		w.Blobs = append(w.Blobs, blobs[key])
	}
	return w
}

// Unjudged returns the stacks whose last deploy has made its changes, and isn't known to run well.
func (hs Histories) Unjudged() (out []string) {
	for stack, h := range hs.byStack {
		if d := h.Last(); d.Made && !d.RanWell() {
			out = append(out, stack)
		}
	}
	return out
}

// Judge returns the command that closes a stack's last deploy by what its services do, or nil. A deploy that has failed can
// only recover. With hurry, another deploy is about to begin, so replicas needn't have run for a while.
func (hs Histories) Judge(stack string, now int64, hurry bool) *ChangeHistory {
	h := hs.byStack[stack]
	if h == nil || !h.Last().Made || h.Last().RanWell() {
		return nil
	}
	d := h.Last()
	out := &ChangeHistory{Stack: stack, Now: now, Close: d.Number, Outcome: spec.DeploySucceeded}
	for _, name := range h.onTrial() {
		v := hs.s.serviceNamed(name)
		if v == nil {
			continue // somebody has removed it
		}
		sp := h.Spec(d.Services[name])
		sp.ForceUpdate = v.Spec.ForceUpdate
		own := slices.Contains(d.Canaries, name) || hs.s.sameTemplate(withoutVersions(sp), withoutVersions(v.Spec))
		if why := updateFailure(v, own); why != "" && d.open() {
			out.Outcome, out.Reason = spec.DeployFailed, fmt.Sprintf("service %s: %s", name, why)
			return out
		} else if why != "" || !own || !hs.s.runsWell(v, now, hurry) {
			out.Outcome = ""
		}
	}
	if out.Outcome == "" {
		return nil
	}
	return out
}

// onTrial returns the names of the last deploy's services that have changed since a deploy ran well.
func (h *History) onTrial() []string {
	names := slices.Sorted(maps.Keys(h.Last().Services))
	for i, d := range slices.Backward(h.Deploys) {
		if d.RanWell() {
			return slices.DeleteFunc(names, func(name string) bool {
				return !slices.ContainsFunc(h.Deploys[i+1:], func(later *Deploy) bool { return later.changes(name) })
			})
		}
	}
	return names
}

func (d *Deploy) changes(service string) bool {
	_, found := d.Undo[service]
	return found
}

// updateFailure says how the last update of a service has failed, or returns "". own is set if it has the deploy's version.
func updateFailure(v *service, own bool) string {
	switch {
	case v.Canary != nil && v.Canary.State == spec.CanaryRolledBack:
		return "its canary was rolled back"
	case v.Update.Paused() && !v.Update.Halted && own:
		return "its update is paused"
	case v.Update.Back() && !own && v.Previous == nil: // by the managers
		return "its update was rolled back"
	}
	return ""
}

// runsWell reports whether a job has completed, or all replicas of a service run its spec.
func (s *State) runsWell(v *service, now int64, hurry bool) bool {
	idle := v.dormant() || v.Spec.Scheduled()
	if idle || v.Spec.Attaches() || v.Spec.HasBackends() {
		return true
	}
	if v.Spec.Job() {
		done, total := s.Completed(v.ID)
		return done >= total
	}
	undecided := v.Canary.Active() && (v.Canary.Auto > 0 || v.Canary.State == spec.CanaryStarting)
	watched := v.Update.Active() || undecided
	if s.Stale(v.ID) > 0 || !hurry && watched {
		return false
	}
	well := 0
	for _, t := range v.oldVersion().tasks {
		least := min(v.Spec.UpdatePolicy().Monitor, spec.DefaultMonitor).Milliseconds()
		if t.Attempt > 0 { // a program that keeps crashing runs now and then
			least = cmp.Or(min(v.Spec.RestartWindow.Milliseconds(), longRun), longRun)
		} else if hurry {
			least = 0
		}
		healthy := t.Status.Health != spec.HealthUnhealthy && t.Status.Health != spec.HealthStarting
		steady := running(t) && healthy && now-t.started >= least
		finished := t.done(v) && !v.Spec.Restarts(spec.TaskComplete)
		if wanted(t) && (steady || finished) {
			well++
		}
	}
	return well >= s.Desired(v.ID)
}
