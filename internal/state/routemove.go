package state

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// routeMoves moves routes from one service to another.
type routeMoves struct {
	routing *routing
	moveEnv
}

// moveEnv is what routeMoves uses of the state.
type moveEnv interface {
	partEnv
	service(ref string) (*service, error)
	change(v *service, next spec.ServiceSpec, c *UpdateService) error
	ports(old spec.Service, sp spec.ServiceSpec) (out []spec.Port, ingress string, err error)
	setPorts(v *service, ports []spec.Port, ingress string)
	touch(as []spec.NetworkAttachment)
	renew(v *service)
	bindService(v *service)
	hostChanged(name string)
	guards() routeGuards
}

// update updates a service, and removes its new routes from other services. Nodes get both changes together, so
// each route always has a service.
func (s routeMoves) update(v *service, next spec.ServiceSpec, c *UpdateService) error {
	if c.Rollback && c.RoutesFrom == nil {
		return s.change(v, s.guards().rolledBack(v, next), c)
	}
	if c.RoutesFrom == nil {
		if err := s.guards().check(v.Spec.Name, v.Spec.Routes, next.Routes, nil); err != nil {
			return err
		}
		return s.change(v, next, c)
	}
	wanted := map[string]bool{}
	for _, r := range next.Routes {
		wanted[r.Name()] = true
	}
	taken := func(r spec.Route) bool { return wanted[r.Name()] }
	var holders []*service
	for _, ref := range *c.RoutesFrom {
		h, err := s.service(ref)
		if err != nil {
			return err
		}
		if h != v && !slices.Contains(holders, h) && slices.ContainsFunc(h.Spec.Routes, taken) {
			holders = append(holders, h)
		}
	}
	if err := s.guards().check(v.Spec.Name, v.Spec.Routes, next.Routes, holders); err != nil {
		return err
	}
	// The taker goes first, because only its change can fail. The index lacks the holders' routes meanwhile.
	kept := make([]spec.ServiceSpec, len(holders))
	for i, h := range holders {
		kept[i] = h.Spec.Clone()
		kept[i].Routes = slices.DeleteFunc(kept[i].Routes, taken)
		s.routing.remove(h.Spec.Routes)
		s.routing.add(h, kept[i].Routes)
	}
	err := s.change(v, next, c)
	for i, h := range holders {
		if err != nil {
			s.routing.remove(kept[i].Routes)
			s.routing.add(h, h.Spec.Routes)
		} else {
			s.drop(h, kept[i].Routes)
		}
	}
	return err
}

// drop leaves a service some of its routes, which the index has already. A rollback doesn't bring the others back.
func (s routeMoves) drop(v *service, routes []spec.Route) {
	old := v.Spec.Routes
	if len(routes) == 0 {
		routes = nil
	}
	if v.Previous != nil && slices.Equal(v.Previous.Routes, old) {
		previous := *v.Previous
		previous.Routes, v.Previous = routes, &previous
	}
	if v.Canary.Active() {
		v.Canary = v.Canary.Clone()
		v.Canary.Spec.Routes = routes
	}
	v.Spec.Routes = routes
	if ports, ingress, err := s.ports(v.Service, v.Spec); err == nil {
		s.setPorts(v, ports, ingress)
	}
	s.touch(v.Spec.Networks)
	s.renew(v)
	s.bindService(v)
	s.event("service", "update", v.ID, v.Spec.Name)
	routeEvents(s, "remove", v, old, routes)
	for _, r := range old {
		s.hostChanged(r.Host) // the taker's route may need less than this one did
	}
}
