package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Forecast is how a service was before a change. It tells the user which data the change leaves behind, and what it does
// while replicas are down. The zero value has no warnings.
type Forecast struct {
	replicas int
	members  bool
	kept     []spec.Storage
	healthy  []int // slots
	down     []outage
	names    map[int]string // of the replicas that are down, by slot
}

// Forecast returns the Forecast of a service.
func (q Data) Forecast(ref string) Forecast {
	whole, err := q.p.s.service(ref)
	if err != nil {
		return Forecast{}
	}
	if whole.Spec.Job() {
		return Forecast{}
	}
	v := whole.oldVersion()
	f := Forecast{replicas: v.Spec.Replicas, members: v.hasMembers(), names: map[int]string{}}
	for _, t := range v.tasks {
		if len(f.kept) == 0 {
			f.kept = v.inheritance(t.Slot)
		}
	}
	for _, o := range q.p.outages(v, nil) {
		if o.slot != 0 {
			f.down, f.names[o.slot] = append(f.down, o), q.p.replicaName(v, o.slot)
		}
	}
	for _, t := range v.tasks {
		if q.p.serves(t) {
			f.healthy = append(f.healthy, t.Slot)
		}
	}
	f.healthy = slices.Compact(f.healthy)
	return f
}

// Warnings returns what the user should know of the change that has led to v.
func (f Forecast) Warnings(v *spec.Service) []string {
	return slices.Concat(f.outages(v), keptWarnings(f.kept, v))
}

func (f Forecast) outages(v *spec.Service) (out []string) {
	down := slices.DeleteFunc(slices.Clone(f.down), func(o outage) bool { return f.members && o.slot > v.Spec.Replicas })
	if len(down) == 0 || len(f.healthy) == 0 {
		return nil
	}
	stays, _ := slices.BinarySearch(f.healthy, v.Spec.Replicas+1)
	if f.members && stays < len(f.healthy) && v.Spec.Replicas < f.replicas {
		out = append(out, fmt.Sprintf("scaling down stops the healthy replica %s.%d, and keeps %s, which %s: "+
			"that leaves %d of %d, which may be no quorum", v.Spec.Name, f.healthy[stays], f.names[down[0].slot], down[0].what,
			stays, v.Spec.Replicas))
	}
	policy := v.Shown(v.Update.Back())
	down = slices.DeleteFunc(down, func(o outage) bool { return !o.placeless })
	if !v.Update.Active() || policy.Order != spec.StopFirst || policy.Parallelism == 0 || len(down) < policy.Parallelism {
		return out
	}
	if f.members || v.Spec.Replicas >= f.replicas {
		out = append(out, fmt.Sprintf("%s %s, and the update replaces no other replica until that one runs: see 'shoal svc ps %s'",
			f.names[down[0].slot], down[0].what, v.Spec.Name))
	}
	return out
}
