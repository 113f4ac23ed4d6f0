package state

import (
	"github.com/shoalnet/shoal/internal/base/levels"
	routeoptions "github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// proxyLevel returns the feature level below which a proxy would serve some requests of a route without its guards.
func proxyLevel(r spec.Route) int {
	switch o := routeoptions.Options(r); {
	case o.RewriteLocation, o.PassPreflight, o.ClientCAs != nil, o.RejectEncoded != nil:
		return levels.V1_1 // an older proxy can't parse the options, and so loses the guards among them
	case r.Options != "":
		return levels.V0_4
	}
	return 0
}
