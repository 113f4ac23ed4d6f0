package server

import (
	"sync"

	"github.com/shoalnet/shoal/internal/proxy/wire"
	"github.com/shoalnet/shoal/internal/routing"
)

// table finds the route of a request. The cost of a change doesn't depend on the number of routes.
type table struct {
	mu       sync.RWMutex
	services map[string]*service // by ID
	routes   map[string]*route   // by host and path
	hosts    routing.Hosts[route]
}

// route is a route of a service. It never changes.
type route struct {
	wire.Route
	name string // Route.Name
	svc  *service
}

// update applies changes, and returns the replicas that begin to drain.
func (t *table) update(u *wire.Update) (draining []*replica) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.services == nil {
		t.services, t.routes, t.hosts = map[string]*service{}, map[string]*route{}, routing.Hosts[route]{}
	}
	if u.AllRoutes {
		clear(t.routes)
		clear(t.hosts)
		for id := range t.services {
			if u.Services[id] == nil {
				draining = append(draining, t.setService(id, nil)...)
			}
		}
	}
	for id, to := range u.Services {
		draining = append(draining, t.setService(id, to)...)
	}
	for key, to := range u.Routes {
		t.removeRoute(key)
		if to != nil && t.services[to.Service] != nil {
			t.addRoute(key, &route{*to, to.Name(), t.services[to.Service]})
		}
	}
	return draining
}

// setService adds, changes or removes a service, and returns its replicas that begin to drain.
func (t *table) setService(id string, to *wire.Service) []*replica {
	s := t.services[id]
	if s == nil {
		s = &service{id: id}
		t.services[id] = s
	}
	if to == nil {
		delete(t.services, id)
		return s.drainAll()
	}
	return s.update(to)
}

func (t *table) addRoute(key string, r *route) {
	t.routes[key] = r
	t.hosts.Add(r.Host, r.Path, r)
}

func (t *table) removeRoute(key string) {
	r := t.routes[key]
	if r == nil {
		return
	}
	delete(t.routes, key)
	t.hosts.Remove(r.Host, r.Path)
}

// find returns the route for a host and an encoded path, or nil. It fails if servers could read the path as that of
// another route.
func (t *table) find(name, rawPath string) (*route, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.hosts.Find(name, rawPath)
}

// close closes the connections to all replicas.
func (t *table) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.services {
		s.update(&wire.Service{})
	}
}
