package dataplane

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// egresses has the names of the egress addresses of this node's tasks, by task ID. It remembers them, because a
// task outlives its removed service while it stops, and must not fall back to the node's address.
type egresses map[string]string

// update returns the egresses for an assignment and the sandboxes that exist.
func (e egresses) update(a *Assignment, sandboxes []spec.Sandbox) egresses {
	if a == nil || len(a.Addresses) == 0 && len(e) == 0 {
		return e
	}
	out, services := egresses{}, a.AllServices()
	set := func(task, name string) {
		if delete(out, task); name != "" {
			out[task] = name
		}
	}
	for _, s := range sandboxes {
		set(s.Task, e[s.Task])
	}
	for i := range a.Tasks {
		t := &a.Tasks[i]
		name := e[t.ID]
		if s := services.Get(t.Service); s != nil {
			name = s.Spec.Egress
		}
		set(t.ID, name)
	}
	return out
}

// unbound returns why a task's connections could leave without its egress address; nil: they can't, or it has none.
func (d *Dataplane) unbound(task string) error {
	v := d.View()
	if v == nil || !slices.ContainsFunc(v.Sandboxes, func(s spec.Sandbox) bool { return s.Task == task && s.Egress != "" }) {
		return nil
	}
	for _, o := range d.Ingress.Failed() {
		// Without an owner, the plane can't read the kernel.
		if o.Owner.Kind == ingress.EgressOwner && o.Owner.ID == task || o.Owner.Kind == "" {
			return fmt.Errorf("%s: %s", o.Op, o.Err)
		}
	}
	return nil
}
