package routing

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// RolledBack returns the routes of some services after a rollback to former ones, by service. A rollback names no guard, so
// it changes none: a route with other guards stays as it is, but for its port. A former route that would open a guarded
// path stays away. present has the entries as they are, also those of other services.
func RolledBack(present []Entry, former map[string][]spec.Route) map[string][]spec.Route {
	now, out := newTable(present), map[string][]spec.Route{}
	for service, routes := range former {
		out[service] = nil
		for _, r := range routes {
			out[service] = append(out[service], restored(r, now.byName[r.Name()]))
		}
	}
	others := slices.DeleteFunc(slices.Clone(present), func(e Entry) bool { _, back := former[e.Service]; return back })
	// Each round brings routes closer to the present ones, which open nothing.
	for mended := true; mended; {
		after := slices.Clone(others)
		for service, routes := range out {
			after = append(after, Served(service, routes)...)
		}
		mended = false
		for _, o := range Openings(present, after) {
			mended = mend(out, now, o) || mended
		}
	}
	return out
}

// restored returns a former route with the guards of the present one of its name, which may be nil.
func restored(former spec.Route, present *tableEntry) spec.Route {
	if present == nil || present.closed != "" {
		former.Without = ""
		return former
	}
	if !keepsGuards(former, present.Route) {
		return withPort(present.Route, former.Port)
	}
	waived := except(slices.Concat(former.Waived(), present.Waived()), append(former.Guards(), spec.GuardMatch))
	if slices.Contains(present.Waived(), spec.GuardMatch) {
		waived = append(waived, spec.GuardMatch)
	}
	former.Without = ""
	return former.Waiving(waived...)
}

// keepsGuards reports whether a route has each guard of another, with the same values.
func keepsGuards(r, other spec.Route) bool {
	if Options(other).Redirects() {
		return true
	}
	has, needed := Options(r).Guards(), Options(other).Guards()
	has = slices.DeleteFunc(has, func(i routeopt.Item) bool {
		return !slices.ContainsFunc(needed, func(n routeopt.Item) bool { return n.Key == i.Key })
	})
	return slices.Equal(has, needed) && len(except(other.Guards(), r.Guards())) == 0
}

// withPort returns a route with another port, unless either is that of a redirect.
func withPort(r spec.Route, port uint16) spec.Route {
	if r.Port != 0 && port != 0 {
		r.Port = port
	}
	return r
}

// mend changes the routes of a rollback so that they lack an opening. It reports whether it has changed any.
func mend(routes map[string][]spec.Route, present *table, o Opening) bool {
	now := present.byName[o.To.Name()]
	if now != nil && now.closed != "" {
		now = nil
	} else if now != nil {
		now.readOptions()
	}
	switch {
	case o.Way == Inherits && o.From.Service == o.To.Service:
		return put(routes, o.From.Service, withPort(o.From.Route, o.To.Port))
	case o.Way == Inherits, o.Way == Narrows:
		return put(routes, o.From.Service, o.From.Route)
	case now != nil && (now.shut || matchOf(now.Route) != matchOf(o.To.Route)):
		return put(routes, o.To.Service, withPort(now.Route, o.To.Port))
	case now != nil: // its paths are open already
		return put(routes, o.To.Service, o.To.Waiving(o.Guards...))
	}
	had := len(routes[o.To.Service])
	if had > 0 {
		routes[o.To.Service] = slices.DeleteFunc(routes[o.To.Service], func(r spec.Route) bool { return r == o.To.Route })
	}
	return len(routes[o.To.Service]) < had
}

// put gives a route to its holder, or else to a service, if that is one of the rollback. It reports whether that is a change.
func put(routes map[string][]spec.Route, service string, r spec.Route) bool {
	for _, held := range routes {
		if i := slices.IndexFunc(held, func(x spec.Route) bool { return x.Name() == r.Name() }); i >= 0 {
			changes := held[i] != r
			held[i] = r
			return changes
		}
	}
	held, back := routes[service]
	if back {
		routes[service] = append(held, r)
	}
	return back
}

// NotRolledBack returns a warning for the routes in which the result of a rollback differs from the former ones.
func NotRolledBack(service string, former, result []spec.Route) []string {
	plain := func(routes []spec.Route) map[spec.Route]bool {
		out := map[spec.Route]bool{}
		for _, r := range routes {
			r.Without = ""
			out[r] = true
		}
		return out
	}
	was, is := plain(former), plain(result)
	var names []string
	for _, r := range slices.Concat(former, result) {
		r.Without = ""
		if was[r] != is[r] {
			names = append(names, r.Name())
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf("service %s: a rollback changes no guard, so it leaves these routes as they are: %s",
		service, spec.Few(slices.Compact(names)))}
}
