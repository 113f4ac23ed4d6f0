package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	routeoptions "github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// routeGuards keeps a change of routes from opening a guarded path that it doesn't name. A service's own change is refused.
// A removal that leaves the path to another service can't be, or nobody could remove a stack: the path is closed instead.
type routeGuards struct {
	on      bool
	routing *routing
	closed  *[]spec.ClosedPath
}

func (s *State) guards() routeGuards {
	return routeGuards{s.rules >= levels.V1_2, &s.routing, &s.proxy.Proxy.Closed}
}

// around returns the hosts whose routes can get the requests of those routes that differ between two lists.
func around(a, b []spec.Route) map[string]bool {
	count, hosts := map[spec.Route]int{}, map[string]bool{}
	for _, r := range a {
		count[r]++
	}
	for _, r := range b {
		count[r]--
	}
	for r, n := range count {
		if n != 0 {
			addFallbacks(hosts, r.Host)
		}
	}
	return hosts
}

func addFallbacks(hosts map[string]bool, host string) {
	for _, name := range routeoptions.Fallbacks(host) {
		hosts[name] = true
	}
}

// served returns the routes of some hosts.
func (g routeGuards) served(hosts map[string]bool) (out []routeoptions.Entry) {
	for name := range hosts {
		if h := g.routing.hosts[name]; h != nil {
			for path, r := range h.routes {
				out = append(out, routeoptions.Entry{Route: r, Service: h.paths[path].Spec.Name})
			}
		}
	}
	return out
}

// entries returns the closed paths and the routes of some hosts.
func (g routeGuards) entries(hosts map[string]bool) []routeoptions.Entry {
	closed := slices.DeleteFunc(slices.Clone(*g.closed), func(c spec.ClosedPath) bool { return !hosts[c.Host] })
	return append(routeoptions.Closed(closed), g.served(hosts)...)
}

// check refuses new routes of a service that open a guarded path. holders give up those of their routes that it gets.
func (g routeGuards) check(name string, old, routes []spec.Route, holders []*service) error {
	if !g.on || slices.Equal(old, routes) {
		return nil
	}
	for _, r := range routes {
		if h := g.routing.hosts[r.Host]; h != nil && isOthers(h.paths[r.Path], name, holders) {
			return nil // the change is refused for that
		}
	}
	hosts := around(old, routes)
	before := g.entries(hosts)
	after := slices.DeleteFunc(slices.Clone(before), func(e routeoptions.Entry) bool { return e.Service == name })
	after = append(after, slices.DeleteFunc(routeoptions.Served(name, routes), func(e routeoptions.Entry) bool { return !hosts[e.Host] })...)
	for _, o := range routeoptions.Openings(before, after) {
		if o.To.Service == name || o.Way == routeoptions.Narrows {
			return failf(ErrInvalid, "service %s: %w", name, o)
		}
	}
	return nil
}

// isOthers reports whether a route's service, which may be nil, has another name and keeps the route.
func isOthers(v *service, name string, holders []*service) bool {
	return v != nil && v.Spec.Name != name && !slices.Contains(holders, v)
}

// close brings the closed paths in line with a service's new routes, which the index has already.
func (g routeGuards) close(name string, old, routes []spec.Route) {
	if !g.on {
		return
	}
	changed, hosts := around(old, routes), around(old, routes)
	var former []routeoptions.Entry
	var kept []spec.ClosedPath
	for _, c := range *g.closed {
		if changed[c.Host] || changed[routeoptions.WildcardOf(c.Host)] || hasAnyHost(old) {
			former = append(former, routeoptions.Closed([]spec.ClosedPath{c})...)
			addFallbacks(hosts, c.Host)
		} else {
			kept = append(kept, c)
		}
	}
	former = append(former, slices.DeleteFunc(routeoptions.Served(name, old), func(e routeoptions.Entry) bool { return !changed[e.Host] })...)
	kept = append(kept, routeoptions.ToClose(former, g.served(hosts))...)
	slices.SortFunc(kept, func(a, b spec.ClosedPath) int { return strings.Compare(a.Name(), b.Name()) })
	*g.closed = kept
}

func hasAnyHost(routes []spec.Route) bool {
	return slices.ContainsFunc(routes, func(r spec.Route) bool { return r.Host == routeoptions.AnyHost })
}

// rolledBack returns a service's previous spec with the guards that its paths have now.
func (g routeGuards) rolledBack(v *service, previous spec.ServiceSpec) spec.ServiceSpec {
	if !g.on || slices.Equal(v.Spec.Routes, previous.Routes) {
		return previous
	}
	hosts := map[string]bool{}
	for _, r := range slices.Concat(v.Spec.Routes, previous.Routes) {
		addFallbacks(hosts, r.Host)
	}
	previous.Routes = routeoptions.RolledBack(g.entries(hosts), map[string][]spec.Route{v.Spec.Name: previous.Routes})[v.Spec.Name]
	return previous
}

// forNodes returns routes without the option that only managers read.
func forNodes(routes []spec.Route) []spec.Route {
	if !slices.ContainsFunc(routes, func(r spec.Route) bool { return r.Without != "" }) {
		return routes
	}
	routes = slices.Clone(routes)
	for i := range routes {
		routes[i].Without = ""
	}
	return routes
}

// markOpenRoutes gives the option without to the routes that lack a guard of a shorter path or of a wildcard.
func markOpenRoutes(s *State) {
	hosts := map[string]bool{}
	for name := range s.routing.hosts {
		hosts[name] = true
	}
	waivers := routeoptions.Waivers(s.guards().served(hosts))
	for _, id := range slices.Sorted(maps.Keys(s.services)) {
		v := s.services[id]
		routes := routeoptions.Waive(v.Spec.Routes, waivers)
		if v.removed || slices.Equal(routes, v.Spec.Routes) {
			continue
		}
		s.routing.remove(v.Spec.Routes)
		s.routing.add(v, routes)
		if v.Previous != nil && slices.Equal(v.Previous.Routes, v.Spec.Routes) {
			v.Previous = new(*v.Previous)
			v.Previous.Routes = routes
		}
		if v.Canary.Active() {
			v.Canary = v.Canary.Clone()
			v.Canary.Spec.Routes = routes
		}
		v.Spec.Routes = routes
		s.renew(v)
		s.touch(v.Spec.Networks)
	}
}
