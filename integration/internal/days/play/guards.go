package play

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// isClosed reports whether a proxy's route stands for a closed path. The days have no other internal routes.
func isClosed(r *wire.Route) bool { return r.Options == "internal" }

// checkGuards checks that no change of services has a proxy serve a path by plain HTTP that needed HTTPS before.
func (t *turn) checkGuards(node string, proxy wire.Update) {
	noun, _, _ := strings.Cut(t.action, " ")
	alone := t.spell == nil && t.ended == nil // otherwise the proxy may get several changes at once
	if !alone || !slices.Contains([]string{"svc", "service", "stack"}, noun) {
		return
	}
	hosts := routing.Hosts[wire.Route]{}
	for _, r := range proxy.Routes {
		hosts.Add(r.Host, r.Path, "", r)
	}
	for _, was := range t.before.proxies[node].Routes {
		now, _ := hosts.Find(was.Host, was.Path+"/")
		if plain := now != nil && now.HTTP && !isClosed(now); plain && !was.HTTP {
			t.report("9/route-opened", node, nil, "route %s serves the requests of %s", now.Name(), was.Name())
		}
	}
}
