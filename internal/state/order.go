package state

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Without a chosen order, each slot has its own. A replica that listens runs until its successor does, so no request
// fails. Any other may be a worker or a scheduler, and never runs twice. Only the planner knows this rule.

// stopsFirst reports whether a slot's old task ends before the next one starts.
func (p *planner) stopsFirst(sv *servicePlan, slot int) bool {
	return sv.up.Order == spec.StopFirst || p.runsAlone(sv.v, slot)
}

// runsAlone reports whether a slot has a task that may run, and that the default order keeps apart from its successor.
func (p *planner) runsAlone(v *service, slot int) (alone bool) {
	if v.Spec.NamesOrder(v.Update.Back()) {
		return false
	}
	for _, t := range v.slot(slot) {
		recalled := t.recall != "" && unstarted(t) // its node's disk may never let it end
		if !p.s.mayRun(t) || recalled {
			continue
		}
		if t.Status.Listened && v.Spec.Overlaps() {
			return false
		}
		alone = true
	}
	return alone
}

// WithoutImpliedOrder returns a spec without the order stop-first that a stack file or Docker's client got by naming no
// order. It returns false if the spec has no such order.
func WithoutImpliedOrder(sp spec.ServiceSpec) (_ spec.ServiceSpec, changed bool) {
	var posted struct{ UpdateConfig, RollbackConfig struct{ Order string } }
	if json.Unmarshal([]byte(sp.Docker), &posted) != nil {
		return sp, false
	}
	sp = sp.Clone()
	for policy, named := range map[*spec.UpdateConfig]string{sp.Update: posted.UpdateConfig.Order, sp.Rollback: posted.RollbackConfig.Order} {
		if policy != nil && policy.Order == spec.StopFirst && named == "" {
			policy.Order, changed = "", true
		}
	}
	return sp, changed
}

// dropImpliedOrders gives the services that have named no order the default one.
func dropImpliedOrders(s *State) {
	for _, id := range slices.Sorted(maps.Keys(s.services)) {
		v := s.services[id]
		sp, changed := WithoutImpliedOrder(v.Spec)
		if !changed || v.removed {
			continue
		}
		v.Spec = sp
		if v.Previous != nil {
			previous, _ := WithoutImpliedOrder(*v.Previous)
			v.Previous = &previous
		}
		if v.Canary.Active() {
			next, _ := WithoutImpliedOrder(*v.Canary.Spec)
			v.Canary = v.Canary.Clone()
			v.Canary.Spec = &next
		}
		s.renew(v)
	}
}
