package state

import (
	"github.com/shoalnet/shoal/internal/base/levels"
	routeoptions "github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// proxyLevel returns the feature level below which a proxy would serve some requests of a route without its guards.
func proxyLevel(r spec.Route) int {
	switch o := routeoptions.Options(r); {
	case o.RewriteLocation: // an older proxy can't parse the options, and so loses the guards among them
		return levels.Locations
	case o.PassPreflight:
		return levels.Preflights
	case o.ClientCAs != nil || o.RejectEncoded != nil:
		return levels.ClientCAs
	case r.Options != "":
		return levels.RouteOptions
	}
	return 0
}
