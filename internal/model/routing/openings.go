package routing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// Way is how a route gets the requests of a guarded one.
type Way int

// Values of Way.
const (
	Takes    Way = iota // it is new or changed, and has the same host and path, a longer path, or a more exact host
	Inherits            // the guarded route is removed
	Narrows             // the guarded route no longer matches some paths
	Stays               // it is unchanged, and a route with a shorter path of its host gets a guard
)

// Opening is a route that serves requests without the guards of another, and doesn't say so.
type Opening struct {
	Way      Way
	From, To Entry // the guarded route, and the one that lacks its guards
	Guards   []string
}

// Openings returns the openings that a change of routes makes. The lists need only the routes of the changed hosts and of
// their [Fallbacks].
func Openings(before, after []Entry) (out []Opening) {
	was, is := newTable(before), newTable(after)
	seen := map[[2]string]bool{}
	add := func(way Way, from, to *tableEntry, guards []string) {
		if key := [2]string{from.Name(), to.Name()}; len(guards) > 0 && !seen[key] {
			seen[key], out = true, append(out, Opening{way, from.Entry, to.Entry, guards})
		}
	}
	for _, host := range changedHosts(was, is) {
		for _, path := range samples(host, was, is) {
			old, _ := was.covering(host, path)
			now, below := is.covering(host, path)
			if now == nil {
				continue
			}
			switch {
			case old == nil || was.has(now) && old.Name() == now.Name():
			case now.outranks(old):
				add(Takes, old, now, except(old.lost(now), now.Waived()))
			case is.byName[old.Name()] == nil:
				add(Inherits, old, now, old.weakened(now))
			case !slices.Contains(is.byName[old.Name()].Waived(), spec.GuardMatch):
				add(Narrows, old, now, old.weakened(now))
			}
			switch {
			case below == nil:
			case !was.has(now):
				add(Takes, below, now, except(below.lost(now), now.Waived()))
			case !was.has(below) && below.Host == now.Host:
				add(Stays, below, now, except(below.lost(now), now.Waived()))
			}
		}
	}
	return out
}

// Error says which guards are lost, and how to keep them or give them up.
func (o Opening) Error() string {
	guards, from, to := strings.Join(o.Guards, " and "), o.From.Name(), o.To.Name()
	without := "without=" + strings.Join(o.Guards, ",without=")
	switch {
	case o.Way == Inherits:
		open := spec.Route{Host: o.From.Host, Path: o.From.Path, Port: o.To.Port, HTTP: o.To.HTTP}
		open.Options = routeopt.Join(Options(o.To.Route).Guards())
		return fmt.Sprintf("if route %s is removed, route %s serves its requests without its %s: keep it, or replace it by %s",
			from, to, guards, open.Waiving(except(o.Guards, open.Guards())...))
	case o.Way == Narrows:
		return fmt.Sprintf("route %s would match fewer paths, and route %s would serve the others without %s: keep its "+
			"option match as it is, or add without=%s to it", from, to, guards, spec.GuardMatch)
	case from == to && o.From.Service == "":
		return fmt.Sprintf("path %s is closed, because its last route had %s: give the new route that too, or add %s to it",
			from, guards, without)
	case from == to:
		return fmt.Sprintf("route %s would lose its %s: give it that again, or add %s to it", to, guards, without)
	}
	return fmt.Sprintf("route %s would serve requests of %s without its %s: give it that too, or add %s to it", to, from, guards, without)
}

// Waivers returns the guards that routes lack without saying so, by the routes' names.
func Waivers(entries []Entry) map[string][]string {
	out := map[string][]string{}
	for _, o := range Openings(nil, entries) {
		out[o.To.Name()] = append(out[o.To.Name()], o.Guards...)
	}
	return out
}

// Waive returns routes with the option without for their [Waivers].
func Waive(routes []spec.Route, waivers map[string][]string) []spec.Route {
	out := slices.Clone(routes)
	for i, r := range out {
		out[i] = r.Waiving(waivers[r.Name()]...)
	}
	return out
}

// ToClose returns the paths to close, sorted by name: those of former entries whose requests one of the present ones would
// serve without their guards. A closed path stays closed while any route would serve it.
func ToClose(former, present []Entry) (out []spec.ClosedPath) {
	for _, o := range Openings(slices.Concat(former, present), present) {
		if o.Way == Inherits {
			out = append(out, o.From.closedPath())
		}
	}
	slices.SortFunc(out, func(a, b spec.ClosedPath) int { return strings.Compare(a.Name(), b.Name()) })
	return slices.Compact(out)
}

func (e Entry) closedPath() spec.ClosedPath {
	guards := e.closed
	if guards == "" {
		guards = strings.Join(e.Guards(), ",")
	}
	return spec.ClosedPath{Host: e.Host, Path: e.Path, Match: matchOf(e.Route), HTTP: e.HTTP, Guards: guards}
}

// ClosedText tells a user of a closed path.
func ClosedText(c spec.ClosedPath) string {
	guards := strings.Split(c.Guards, ",")
	return fmt.Sprintf("%s answers with 404, because its removed route had %s: to serve it, add a route of that name, with "+
		"the same guards or an option like without=%s", c.Name(), strings.Join(guards, " and "), guards[0])
}
