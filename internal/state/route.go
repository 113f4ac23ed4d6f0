package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	routeoptions "github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// routing indexes the routes of all services, so that a change costs the same however many there are.
type routing struct {
	hosts   map[string]*host
	secrets map[string]map[string]bool // hosts, by the name of the secret with their certificate
	logins  map[string]map[string]int  // routes with basic auth or client CAs, by the name of the secret and by host
	bound   map[string]int             // routes by the name of their floating address; "": those at all addresses
	needs   [levels.Current + 1]int    // routes by the level that their proxy must have
	changes []hostChange               // the newest, oldest first
	from    uint64                     // changes has all after this index
}

// host is a name that has routes.
type host struct {
	paths   map[string]*service
	routes  map[string]spec.Route // by path
	passed  bool                  // its only route has passthrough
	logins  map[string]int        // routes by the secrets of their basic auth and client CAs
	secure  int                   // routes with TLS
	sourced int                   // routes that choose the certificate
	source  spec.Route            // one of these
}

// hostChange says that a host's certificate, or its need for one, may have changed at an index.
type hostChange struct {
	index uint64
	host  string
}

// maxHostChanges is how many changes are remembered at least. A reader that is further behind reads all hosts.
const maxHostChanges = 4096

func newRouting() routing {
	return routing{hosts: map[string]*host{}, secrets: map[string]map[string]bool{},
		logins: map[string]map[string]int{}, bound: map[string]int{}}
}

func (x *routing) add(v *service, routes []spec.Route) {
	for _, r := range routes {
		h := x.hosts[r.Host]
		if h == nil {
			h = &host{paths: map[string]*service{}, routes: map[string]spec.Route{}}
			x.hosts[r.Host] = h
		}
		h.paths[r.Path], h.routes[r.Path] = v, r
		x.count(h, r, 1)
		if r.Source() != "" {
			h.source, h.sourced = r, h.sourced+1
		}
		if r.Secret != "" {
			if x.secrets[r.Secret] == nil {
				x.secrets[r.Secret] = map[string]bool{}
			}
			x.secrets[r.Secret][r.Host] = true
		}
	}
}

// count adds a route to the counts of its needs, or subtracts it.
func (x *routing) count(h *host, r spec.Route, n int) {
	add := func(counts map[string]int, key string) {
		if counts[key] += n; counts[key] == 0 {
			delete(counts, key)
		}
	}
	x.needs[proxyLevel(r)] += n
	o := routeoptions.Options(r)
	if h.passed = o.Passthrough && n > 0; !r.HTTP && !o.Passthrough {
		h.secure += n
	}
	for _, name := range o.Addresses {
		add(x.bound, name)
	}
	if len(o.Addresses) == 0 && !o.Internal {
		add(x.bound, "")
	}
	for _, secret := range o.Logins() {
		if h.logins == nil {
			h.logins = map[string]int{}
		}
		if x.logins[secret] == nil {
			x.logins[secret] = map[string]int{}
		}
		add(h.logins, secret)
		add(x.logins[secret], r.Host)
		if len(x.logins[secret]) == 0 {
			delete(x.logins, secret)
		}
	}
}

func (x *routing) remove(routes []spec.Route) {
	for _, r := range routes {
		h := x.hosts[r.Host]
		delete(h.routes, r.Path)
		if delete(h.paths, r.Path); len(h.paths) == 0 {
			delete(x.hosts, r.Host)
		}
		if x.count(h, r, -1); r.Source() == "" {
			continue
		}
		if h.sourced--; h.sourced == 0 {
			h.source = spec.Route{}
			if delete(x.secrets[r.Secret], r.Host); len(x.secrets[r.Secret]) == 0 {
				delete(x.secrets, r.Secret)
			}
		}
	}
}

// conflict returns why routes can't be added to the index.
func (x *routing) conflict(routes []spec.Route) error {
	for _, r := range routes {
		h := x.hosts[r.Host]
		switch {
		case h == nil:
		case h.paths[r.Path] != nil:
			return failf(ErrInUse, "route %s belongs to service %s: use another host or path, or remove it there with %s",
				r.Name(), h.paths[r.Path].Spec.Name, advice.RemoveRoute.For(r.Name(), h.paths[r.Path].Spec.Name))
		case h.passed || routeoptions.Options(r).Passthrough:
			return failf(ErrInUse, "host %s has a route in another service, and a route with passthrough takes all paths "+
				"of its host: remove one of them", r.Host)
		case h.sourced > 0 && r.Source() != "" && r.Source() != h.source.Source():
			return failf(ErrInUse, "host %s has %s in another service, and a host has one certificate: leave out %s",
				r.Host, h.source.Source(), r.Source())
		}
	}
	return nil
}

// routeNetwork checks the routes of sp, and returns the network by which the proxy reaches the service.
// It is the one that published ports lead to, or "" without routes.
func (s *State) routeNetwork(id string, sp spec.ServiceSpec) (string, error) {
	if len(sp.Routes) == 0 {
		return "", nil
	}
	for _, a := range sp.Networks {
		if n := s.networks[a.Network]; n.Driver == spec.DriverOverlay && !n.Internal {
			return n.ID, s.checkRoutes(id, sp)
		}
	}
	return "", failf(ErrInvalid, "service %s: routes need an overlay network that isn't internal: add one with --network",
		sp.Name)
}

// checkRoutes returns why the service of an ID, which may be new, can't have the routes of sp.
func (s *State) checkRoutes(id string, sp spec.ServiceSpec) error {
	var old []spec.Route
	if v := s.services[id]; v != nil {
		old = v.Spec.Routes
	}
	if slices.Equal(old, sp.Routes) {
		return nil
	}
	if err := cmp.Or(s.checkProxyPorts(id, sp.Routes), checkRouteLevel(s.order, sp.Routes)); err != nil {
		return fmt.Errorf("service %s: %w", sp.Name, err)
	}
	for _, r := range sp.Routes {
		for _, name := range r.Secrets() {
			if s.routing.secrets[name] != nil || s.routing.logins[name] != nil {
				continue
			}
			if _, ok := s.SecretData(name); !ok {
				return fmt.Errorf("service %s: route %s: %w", sp.Name, r.Name(), &NotFoundError{"secret", name})
			}
		}
	}
	s.routing.remove(old)
	defer s.routing.add(s.services[id], old)
	if err := s.routing.conflict(sp.Routes); err != nil {
		return fmt.Errorf("service %s: %w", sp.Name, err)
	}
	if s.services[id] == nil { // routeMoves checks an update
		return s.guards().check(sp.Name, nil, sp.Routes, nil)
	}
	return nil
}

// reroute replaces a service's routes in the index.
func (s *State) reroute(v *service, old, routes []spec.Route) {
	if slices.Equal(old, routes) {
		return
	}
	before, logins := map[string]Host{}, map[string][]string{}
	for _, r := range slices.Concat(old, routes) {
		before[r.Host], logins[r.Host] = s.Host(r.Host), s.Logins().Of(r.Host)
	}
	s.routing.remove(old)
	s.routing.add(v, routes)
	s.guards().close(v.Spec.Name, old, routes)
	s.changed = s.index
	for _, name := range slices.Sorted(maps.Keys(before)) {
		was, is := before[name], s.Host(name)
		if was.Secure != is.Secure || was.Secret != is.Secret || was.Issuer != is.Issuer || was.Challenge != is.Challenge {
			s.certificates.resume(is)
			s.hostChanged(name)
		} else if !slices.Equal(logins[name], s.Logins().Of(name)) {
			s.hostChanged(name)
		}
	}
	routeEvents(s, "remove", v, old, routes)
	routeEvents(s, "create", v, routes, old)
}

// routeEvents notes an event for each of routes that isn't among except.
func routeEvents(env partEnv, action string, v *service, routes, except []spec.Route) {
	skip := make(map[spec.Route]bool, len(except))
	for _, r := range except {
		skip[r] = true
	}
	for _, r := range routes {
		if !skip[r] {
			r.Options = "" // headers may have tokens, and all users see events
			env.event("route", action, r.Name(), r.Name(), "service", v.Spec.Name, "route", r.String())
		}
	}
}

func (s *State) hostChanged(name string) {
	x := &s.routing
	if len(x.changes) >= 2*maxHostChanges {
		x.from = x.changes[maxHostChanges-1].index
		x.changes = slices.Delete(x.changes, 0, maxHostChanges)
	}
	x.changes = append(x.changes, hostChange{s.index, name})
}

// HostsSince returns the sorted hosts whose Host may have changed after an index.
// For index 0, and for one that is too old, it returns all that have routes or a certificate, and true.
func (s *State) HostsSince(index uint64) (hosts []string, all bool) {
	x := &s.routing
	if all = index == 0 || index < x.from || index > s.index; all {
		hosts = slices.AppendSeq(slices.Collect(maps.Keys(x.hosts)), maps.Keys(s.certificates.hosts))
	}
	for i := len(x.changes) - 1; !all && i >= 0 && x.changes[i].index > index; i-- {
		hosts = append(hosts, x.changes[i].host)
	}
	slices.Sort(hosts)
	if changed := hosts; !all && len(hosts) > 0 && strings.HasPrefix(hosts[0], "*") { // hosts may share their wildcard's certificate
		for name := range x.hosts {
			if _, below := slices.BinarySearch(changed, routeoptions.WildcardOf(name)); below {
				hosts = append(hosts, name)
			}
		}
		slices.Sort(hosts)
	}
	return slices.Compact(hosts), all
}

// HasRoutes reports whether any service has a route.
func (s *State) HasRoutes() bool { return len(s.routing.hosts) > 0 }

// ServicesOfHost returns the services that have routes for a host, by name.
func (s *State) ServicesOfHost(name string) (out []spec.Service) {
	h := s.routing.hosts[name]
	if h == nil {
		return nil
	}
	byName := map[string]*service{}
	for _, v := range h.paths {
		byName[v.Spec.Name] = v
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, byName[name].Service)
	}
	return out
}

// HostsOfSecret returns the sorted hosts whose certificate is in the secret of a name.
func (s *State) HostsOfSecret(name string) []string {
	return slices.Sorted(maps.Keys(s.routing.secrets[name]))
}

// SecretData returns the current content of the secret of a name, which must not be changed.
func (s *State) SecretData(name string) ([]byte, bool) {
	for _, b := range s.blobs {
		if b.Kind == spec.KindSecret && b.Name == name && !b.Superseded {
			return b.Data, true
		}
	}
	return nil, false
}
