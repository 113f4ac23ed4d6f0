package state

import (
	"maps"
	"reflect"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// An update is unfinished while it runs, is paused or is being rolled back. A change that leaves the tasks' template as
// it is, such as an autoscaler's, joins that update instead of beginning another. The previous spec gets the change too,
// so a rollback undoes the update and keeps the change.

// joinUpdate makes the change from was to the service's spec a part of its unfinished update. It returns false, and
// changes nothing, if the change is one of its own.
func (v *service) joinUpdate(was spec.ServiceSpec) bool {
	u := v.Update
	switch {
	case !u.Active() && !u.Paused(), v.Spec.Job(), v.Canary.Active():
		return false
	case u.Back() && u.Paused() && !sameJSON(was.Update, v.Spec.Update):
		return false // the user goes on by the policy for updates
	case v.Previous == nil:
		return true
	}
	previous := rebased(*v.Previous, was, v.Spec)
	if len(changedFields(previous, v.Spec)) == 0 {
		return false // the change undoes the update
	}
	v.Previous = &previous
	v.renewPrevious(was)
	return true
}

// keepPreviousSize takes a scale that has joined an update out of the previous spec again. was is that spec before.
func (v *service) keepPreviousSize(was *spec.ServiceSpec) {
	if was != nil && v.Previous != nil && v.Previous.Replicas == v.Spec.Replicas {
		v.Previous = new(*v.Previous)
		v.Previous.Replicas = was.Replicas
	}
}

// resume continues a paused update. Earlier failures no longer count, but the tasks that came after them are watched.
func (v *service) resume(now int64) {
	state, message := resumed(v.Update)
	next := &spec.UpdateStatus{State: state, StartedAt: now, Since: v.Update.Since, Message: message}
	for _, t := range v.tasks {
		if t.Status.State.Ended() {
			next.Since = max(next.Since, t.seq)
		}
	}
	v.Update = next
}

// rebased returns previous with the change from was to now, except for the tasks' template. It leaves out a setting
// that previous can't have.
func rebased(previous, was, now spec.ServiceSpec) spec.ServiceSpec {
	was.Task, was.Docker = now.Task, now.Docker
	fields := changedFields(was, now)
	with := func(sp spec.ServiceSpec, fields ...reflect.StructField) spec.ServiceSpec {
		for _, f := range fields {
			of := func(sp *spec.ServiceSpec) reflect.Value { return reflect.ValueOf(sp).Elem().FieldByIndex(f.Index) }
			of(&sp).Set(merged(of(&sp), of(&was), of(&now)))
		}
		return sp
	}
	if all := with(previous, fields...); all.Validate() == nil {
		return all
	}
	for _, f := range fields {
		if next := with(previous, f); next.Validate() == nil {
			previous = next
		}
	}
	return previous
}

// merged returns a setting of the previous spec with the change from was to now. Lists and labels get only the entries
// that have changed, because the others may be the update's.
func merged(previous, was, now reflect.Value) reflect.Value {
	if sameJSON(previous.Interface(), was.Interface()) {
		return now
	}
	if labels, ok := reflect.TypeAssert[map[string]string](previous); ok {
		had, _ := reflect.TypeAssert[map[string]string](was)
		has, _ := reflect.TypeAssert[map[string]string](now)
		return reflect.ValueOf(mergedLabels(labels, had, has))
	}
	if previous.Kind() != reflect.Slice {
		return now
	}
	in := func(list, entry reflect.Value) bool {
		return slices.ContainsFunc(entries(list), func(o reflect.Value) bool { return sameJSON(o.Interface(), entry.Interface()) })
	}
	out := reflect.Zero(previous.Type())
	for _, e := range entries(previous) {
		if in(now, e) || !in(was, e) {
			out = reflect.Append(out, e)
		}
	}
	for _, e := range entries(now) {
		if !in(was, e) && !in(previous, e) {
			out = reflect.Append(out, e)
		}
	}
	return out
}

func entries(list reflect.Value) (out []reflect.Value) {
	for _, e := range list.Seq2() {
		out = append(out, e)
	}
	return out
}

func mergedLabels(previous, was, now map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, previous)
	for k := range was {
		if _, stays := now[k]; !stays {
			delete(out, k)
		}
	}
	for k, value := range now {
		if old, had := was[k]; !had || old != value {
			out[k] = value
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}
