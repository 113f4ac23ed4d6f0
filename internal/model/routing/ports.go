package routing

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// Ports returns each port of some routes once, in ascending order.
func Ports(routes []spec.Route) (ports []uint16) {
	for _, r := range routes {
		o := Options(r)
		for _, port := range []uint16{r.Port, uint16(o.HTTPPort)} {
			if i, found := slices.BinarySearch(ports, port); !found && port != 0 {
				ports = slices.Insert(ports, i, port)
			}
		}
	}
	return ports
}

// Options returns the options of a route that the managers have checked.
func Options(r spec.Route) routeopt.Options {
	o, _ := routeopt.Parse(r.Options, r.Path)
	return o
}

// Addresses returns the sorted names of the floating addresses that routes are bound to, and whether one of the
// routes is served at all addresses.
func Addresses(routes []spec.Route) (names []string, everywhere bool) {
	for _, r := range routes {
		o := Options(r)
		names, everywhere = append(names, o.Addresses...), everywhere || len(o.Addresses) == 0 && !o.Internal
	}
	slices.Sort(names)
	return slices.Compact(names), everywhere
}

// LeadsToReplicas reports whether the routes of one host give a request's path and query to a service's replicas.
func LeadsToReplicas(routes []spec.Route, target string) bool {
	hosts := Hosts[routeopt.Options]{}
	for _, r := range routes {
		o := Options(r)
		hosts.Add("", r.Path, o.Match, &o)
	}
	path, _, _ := strings.Cut(target, "?")
	o, _ := hosts.FindAt("", path)
	return o != nil && !o.Redirects() && !o.Passthrough
}
