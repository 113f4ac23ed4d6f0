package server

import (
	"errors"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/proxy/wire"
)

// table finds the route of a request. The cost of a change doesn't depend on the number of routes.
type table struct {
	mu       sync.RWMutex
	services map[string]*service // by ID
	routes   map[string]*route   // by host and path
	hosts    map[string]*host
}

// host has the routes of a host name or wildcard.
type host struct {
	paths map[string]*route
	// longest is at least the length of the longest path. It bounds the work for a request with a long path.
	longest int
}

// route is a route of a service. It never changes.
type route struct {
	wire.Route
	name string // Route.Name
	svc  *service
}

var errAmbiguous = errors.New("ambiguous path")

// update applies changes, and returns the replicas that begin to drain.
func (t *table) update(u *wire.Update) (draining []*replica) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.services == nil {
		t.services, t.routes, t.hosts = map[string]*service{}, map[string]*route{}, map[string]*host{}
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
	h := t.hosts[r.Host]
	if h == nil {
		h = &host{paths: map[string]*route{}}
		t.hosts[r.Host] = h
	}
	t.routes[key], h.paths[r.Path], h.longest = r, r, max(h.longest, len(r.Path))
}

func (t *table) removeRoute(key string) {
	r := t.routes[key]
	if r == nil {
		return
	}
	delete(t.routes, key)
	if h := t.hosts[r.Host]; h != nil {
		if delete(h.paths, r.Path); len(h.paths) == 0 {
			delete(t.hosts, r.Host)
		}
	}
}

// find returns the route for a host and an encoded path, or nil. It fails if servers could read the path as that of
// another route.
func (t *table) find(name, rawPath string) (*route, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	r, err := t.hosts[name].find(rawPath)
	if r == nil && err == nil {
		return t.hosts[wildcardOf(name)].find(rawPath)
	}
	return r, err
}

func (h *host) find(rawPath string) (*route, error) {
	if h == nil {
		return nil, nil
	}
	if len(h.paths) == 1 && h.paths[""] != nil {
		return h.paths[""], nil // all paths lead to one service
	}
	strict, loose, ok := readings(rawPath)
	r := h.match(strict)
	if !ok || loose != strict && h.match(loose) != r {
		return nil, errAmbiguous
	}
	return r, nil
}

// match returns the route with the longest prefix of a path.
func (h *host) match(path string) *route {
	if len(path) > h.longest {
		path = path[:max(0, strings.LastIndexByte(path[:h.longest+1], '/'))]
	}
	for {
		if r := h.paths[path]; r != nil || path == "" {
			return r
		}
		path = path[:max(0, strings.LastIndexByte(path, '/'))]
	}
}

// close closes the connections to all replicas.
func (t *table) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.services {
		s.update(&wire.Service{})
	}
}
