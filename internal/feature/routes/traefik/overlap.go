package traefik

import (
	"cmp"

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
	"github.com/shoalnet/shoal/internal/feature/routes/routing"
)

// Of two routers that match a request, Traefik takes the one with the higher priority, which is the length of its
// rule by default. Shoal takes the one with a host, and then the one with the longer path.

// overlaps reports whether some request matches both claims.
func overlaps(a, b *claim) bool {
	if a.route.Host != b.route.Host && a.route.Host != routing.AnyHost && b.route.Host != routing.AnyHost {
		return false
	}
	for _, cl := range []*claim{a, b} {
		for _, path := range []string{cmp.Or(cl.route.Path, "/"), cl.route.Path + "/", cl.route.Path + "-"} {
			if routing.Covers(a.route.Path, a.options.Match, path) && routing.Covers(b.route.Path, b.options.Match, path) {
				return true
			}
		}
	}
	return false
}

// moreSpecific is above 0 if Shoal prefers the route of a to that of b, and 0 if they can't both exist.
func moreSpecific(a, b *claim) int {
	named := func(cl *claim) int { return min(len(cl.route.Host), len(routing.AnyHost)+1) }
	return cmp.Or(cmp.Compare(named(a), named(b)), cmp.Compare(len(a.route.Path), len(b.route.Path)))
}

// settle leaves out the claims that would get requests which Traefik gives to another router.
func (c *converter) settle() {
	for _, a := range c.claims {
		for _, b := range c.claims {
			if a.route.HTTP && !b.route.HTTP && a.route.Name() == b.route.Name() && !a.covered {
				// A route has one form, and the one with HTTPS redirects all HTTP.
				if a.covered, a.problems = true, nil; !a.failed && !b.failed && a.router != b.router {
					b.note(a.router.label, "HTTP is redirected to HTTPS, because a host and path have one route")
				}
			}
		}
	}
	for _, a := range c.claims {
		for _, b := range c.claims {
			if a != b && !a.failed && !a.covered && !b.failed && !b.covered && overlaps(a, b) {
				compete(a, b)
			}
		}
	}
	for changed := true; changed; {
		changed = false
		for _, lost := range c.claims {
			for _, cl := range c.claims {
				if lost.failed && lost.guarded && !lost.covered && !cl.failed && !cl.covered && exposes(cl, lost) {
					cl.fail(cl.router.label, "its route would get the requests of router %s, without their protection",
						lost.router.name)
					changed = true
				}
			}
		}
	}
}

// compete leaves a out if its route would take requests that Traefik gives to b.
func compete(a, b *claim) {
	switch order := moreSpecific(a, b); {
	case a.route == b.route && a.service == b.service:
		a.covered = true
	case order == 0 && (a.priority <= b.priority || a.options.Match != b.options.Match):
		if a.options.Match != b.options.Match && b.options.Match == routeopt.Exact {
			return // b is left out
		}
		a.fail(a.router.label, "router %s has the same host and path, and these have one route", b.router.name)
	case order > 0 && a.priority <= b.priority && a.router != b.router && (a.route.HTTP || !b.route.HTTP):
		a.fail(a.router.label, "Traefik gives its requests to router %s by their priority, but the route with a host and "+
			"the longer path would get them", b.router.name)
	}
}

// exposes reports whether a claim's route would serve requests that Traefik gives to a router which is left out.
func exposes(cl, lost *claim) bool {
	switch {
	case lost.route.HTTP && !cl.route.HTTP, cl.options.Redirects():
		return false
	case lost.unplaced:
		return cl.service == lost.service
	}
	// Where a matcher is unknown, the route may also be the more specific one.
	return overlaps(cl, lost) && (lost.priority >= cl.priority || cl.route.HTTP && !lost.route.HTTP)
}
