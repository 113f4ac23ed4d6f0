package traefik

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// Of two routers that match a request, Traefik takes the one with the higher priority, which is the length of its
// rule by default. Shoal takes the one with a host, and then the one with the longer path. The claims' hosts and paths divide
// all requests into kinds, so one request of each kind shows whether both agree.

// other stands for a label or a segment that no claim names.
const other = "zq-other"

// settle leaves out the claims that would get requests which Traefik gives to another router.
func (c *converter) settle() {
	c.shareNames()
	t := table{claims: map[string]map[string][]*claim{}, routes: map[string]*claim{}}
	hosts := map[string]bool{routing.AnyHost: true}
	for _, cl := range c.claims {
		if t.claims[cl.route.Host] == nil {
			t.claims[cl.route.Host] = map[string][]*claim{}
		}
		t.claims[cl.route.Host][cl.route.Path] = append(t.claims[cl.route.Host][cl.route.Path], cl)
		if hosts[cl.route.Host] = true; cl.live() {
			t.routes[cl.route.Name()] = cl
		}
	}
	for changed := true; changed; {
		changed = false
		for _, host := range sortedKeys(hosts) {
			changed = t.compare(host) || changed
		}
	}
}

// shareNames leaves one route for each host and path.
func (c *converter) shareNames() {
	byName, byHost := map[string][]*claim{}, map[string][]*claim{}
	for _, cl := range c.claims {
		if !cl.idle {
			byName[cl.route.Name()] = append(byName[cl.route.Name()], cl)
		}
		if !cl.options.Passthrough && !cl.route.HTTP {
			byHost[cl.route.Host] = append(byHost[cl.route.Host], cl)
		}
	}
	for _, cl := range c.claims {
		// Traefik ends TLS itself for a host that a router of HTTP names.
		if all := byHost[cl.route.Host]; cl.options.Passthrough && !cl.route.HTTP && cl.route.Host != routing.AnyHost && len(all) > 0 {
			cl.priority = -1
			cl.fail(cl.router.label, "router %s serves the same host, and TLS is passed through for all its paths or none", all[0].router.name)
		}
	}
	for _, name := range sortedKeys(byName) {
		share(byName[name])
	}
	for _, cl := range c.claims {
		if cl.options.Passthrough && cl.live() {
			byHost[cl.route.Host] = []*claim{cl}
		}
	}
	for _, cl := range c.claims {
		if all := byHost[cl.route.Host]; cl.live() && len(all) == 1 && all[0] != cl && all[0].options.Passthrough {
			cl.fail(cl.router.label, "router %s passes TLS through for the same host, which then has no other route", all[0].router.name)
		}
	}
}

// share chooses among the claims of one host and path.
func share(all []*claim) {
	if i := slices.IndexFunc(all, func(cl *claim) bool { return !cl.route.HTTP }); i >= 0 {
		for _, cl := range all { // a route has one form, and the one with HTTPS redirects all HTTP
			if cl.idle = cl.route.HTTP; cl.idle && !cl.failed && cl.router != all[i].router {
				all[i].note(cl.router.label, "HTTP is redirected to HTTPS, because a host and path have one route")
			}
		}
	}
	all = slices.DeleteFunc(all, func(cl *claim) bool { return !cl.live() })
	isExact := func(cl *claim) bool { return cl.options.Match == routeopt.Exact }
	order := map[bool]int{true: 1}
	slices.SortStableFunc(all, func(a, b *claim) int {
		return cmp.Or(cmp.Compare(order[isExact(a)], order[isExact(b)]), cmp.Compare(b.priority, a.priority), cmp.Compare(b.rank, a.rank))
	})
	for _, cl := range all[min(1, len(all)):] {
		switch first, o := all[0], &all[0].options; {
		case cl.effect == first.effect && (cl.options.Match == o.Match || isExact(cl) && o.Match != routeopt.Below):
			cl.idle = true
		case isExact(cl) && cl.options.RedirectTo != "" && !isExact(first) && !o.Redirects() && first.root == nil:
			if o.AppRoot, o.RedirectStatus = cl.options.RedirectTo, cl.options.RedirectStatus; o.Match == routeopt.Below {
				o.Match = ""
			}
			first.root, cl.idle = cl, true
			first.finish()
		default:
			cl.fail(cl.router.label, "router %s has the same host and path, and these have one route", first.router.name)
		}
	}
}

// table finds who gets a request.
type table struct {
	claims map[string]map[string][]*claim // by host and path
	routes map[string]*claim              // by name; some may have failed since
}

// compare leaves out the routes that differ for the requests to a host or a wildcard, and reports whether there were any.
func (t table) compare(host string) (changed bool) {
	names := []string{host} // of the claims that may match
	for i := range len(host) {
		if host[i] == '.' && "*"+host[i:] != host {
			names = append(names, "*"+host[i:])
		}
	}
	if host != routing.AnyHost {
		names = append(names, routing.AnyHost)
	}
	paths := map[string]bool{"/": true}
	for _, name := range names {
		for path := range t.claims[name] {
			paths[cmp.Or(path, "/")], paths[path+"/"], paths[path+"/"+other], paths[cmp.Or(path, "/")+other] = true, true, true, true
		}
	}
	for _, path := range sortedKeys(paths) {
		for _, plain := range []bool{false, true} {
			for t.judge(names, path, plain) {
				changed = true
			}
		}
	}
	return changed
}

// routed returns the claim whose route gets a request, or nil.
func (t table) routed(host, path string) *claim {
	for _, name := range []string{host, routing.WildcardOf(host), routing.AnyHost} {
		for n := len(path); n >= 0; n-- {
			if cl := t.routes[name+path[:n]]; cl != nil && cl.route.Host == name && cl.live() && cl.covers(path) {
				return cl
			}
		}
	}
	return nil
}

func (cl *claim) covers(path string) bool {
	return routing.Covers(cl.route.Path, cl.options.Match, path)
}

// rivals returns the claims that Traefik may give a request to. Its host is the first of names.
func (t table) rivals(names []string, path string, plain bool) (found []*claim) {
	host, many := strings.CutPrefix(names[0], "*")
	if many {
		host = other + host
	}
	top, ranks := (*claim)(nil), map[*object]int{}
	for _, name := range names {
		for n := len(path); n >= 0; n-- {
			for _, cl := range t.claims[name][path[:n]] {
				matches := name == names[0] || name == routing.AnyHost || name == routing.WildcardOf(host)
				if cl.hosts != nil {
					matches = cl.hosts.MatchString(host)
				}
				// A regular expression may match other hosts of a wildcard than this one.
				if cl.route.HTTP != plain || !cl.covers(path) || !matches && (!many || cl.hosts == nil || name != routing.AnyHost) {
					continue
				}
				if found = append(found, cl); matches && !cl.maybe {
					if ranks[cl.router] = max(ranks[cl.router], cl.rank); top == nil || cl.priority > top.priority {
						top = cl
					}
				}
			}
		}
	}
	return slices.DeleteFunc(found, func(cl *claim) bool { return top != nil && cl.priority < top.priority || cl.rank < ranks[cl.router] })
}

// judge leaves out the route that gets a request if Traefik does something else with it, and reports whether it has.
func (t table) judge(names []string, path string, plain bool) bool {
	own := t.routed(names[0], path)
	if own == nil || plain && !own.route.HTTP { // HTTP is redirected
		return false
	}
	acts := own
	if own.root != nil && own.root.covers(path) {
		acts = own.root
	}
	for _, rival := range t.rivals(names, path, plain) {
		switch {
		case rival == acts || rival.effect == acts.effect && rival.effect != "":
		case rival.priority < acts.priority && own.route.HTTP == plain:
			if rival.live() {
				own.lose(own.router.label+".rule", "other clients get 403, and not router %s", rival.router.name)
			}
		case acts.harmless(rival):
		case rival.toHTTPS && plain:
			own.fail(own.router.label, "Traefik redirects its requests by %s, and has no router with TLS for them", rival.router.name)
			return true
		case rival.live():
			own.fail(own.router.label, "Traefik gives its requests to router %s by their priority, but the route with a host and "+
				"the longer path would get them", rival.router.name)
			return true
		default:
			own.fail(own.router.label, "its route would get the requests of router %s, without their protection", rival.router.name)
			return true
		}
	}
	return false
}

// harmless reports whether a claim's route may get the requests of another claim, which has none.
func (cl *claim) harmless(lost *claim) bool {
	switch {
	case lost.live():
		return false
	case cl.options.Redirects():
		return true
	case lost.unplaced:
		return !lost.guarded || lost.router.source.service != nil && lost.router.source.name() != cl.service && lost.service != cl.service
	case lost.router.source.service != nil && lost.router.source.foreign(): // it gets its route with its own stack
		return !lost.guarded
	}
	return !lost.guarded && lost.service == cl.service && lost.route.Port == cl.route.Port
}
