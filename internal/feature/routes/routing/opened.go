package routing

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// maxOpened is how many paths Opened names.
const maxOpened = 20

// Opened returns a warning for each path at which a service's replicas lose a guard by a change of its routes.
func Opened(before, after []spec.Route) (warnings []string) {
	if len(before) == 0 || slices.Equal(before, after) {
		return nil
	}
	was, is := index(before), index(after)
	seen := map[[2]*spec.Route]bool{}
	for _, r := range slices.Concat(before, after) {
		host := r.Host
		if r.Wildcard() {
			host = "_" + host[1:]
		}
		for _, rest := range []string{"", "/", "/~", "~"} {
			path := (&url.URL{Path: cmp.Or(r.Path+rest, "/")}).EscapedPath()
			old, _ := was.Find(host, path)
			now, _ := is.Find(host, path)
			if old == nil || now == nil || *old == *now || seen[[2]*spec.Route{old, now}] {
				continue
			}
			seen[[2]*spec.Route{old, now}] = true
			if lost := lostGuards(*old, *now); len(lost) > 0 && len(warnings) < maxOpened {
				text := fmt.Sprintf("route %s is now served without its %s", old.Name(), spec.Few(lost))
				if old.Name() != now.Name() {
					text = fmt.Sprintf("route %s now serves requests of %s without its %s", now.Name(), old.Name(), spec.Few(lost))
				}
				warnings = append(warnings, text+": a route has only the options that it is given")
			}
		}
	}
	return warnings
}

func index(routes []spec.Route) Hosts[spec.Route] {
	hosts := Hosts[spec.Route]{}
	for i, r := range routes {
		hosts.Add(r.Host, r.Path, Options(r).Match, &routes[i])
	}
	return hosts
}

// lostGuards names what has kept clients from the replicas, and no longer does.
func lostGuards(old, now spec.Route) (lost []string) {
	a, b := Options(old), Options(now)
	if b.Redirects() || b.Internal {
		return nil
	}
	if !old.HTTP && now.HTTP {
		lost = append(lost, "HTTPS")
	}
	kept := b.Guards()
	for _, g := range a.Guards() {
		if !slices.ContainsFunc(kept, func(k routeopt.Item) bool { return k.Key == g.Key }) {
			lost = append(lost, g.Key)
		}
	}
	if len(a.Allow) > 0 && slices.ContainsFunc(b.Allow, func(p netip.Prefix) bool { return p.Bits() == 0 && !slices.Contains(a.Allow, p) }) {
		lost = append(lost, "allow")
	}
	return slices.Compact(lost)
}
