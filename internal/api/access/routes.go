package access

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// hideRouteOptions removes the options from the routes in labels, or in the attributes of an event that quote labels.
func hideRouteOptions(labels protoreflect.Map) {
	key := protoreflect.ValueOfString(spec.LabelRoutes).MapKey()
	if labels.Has(key) {
		labels.Set(key, protoreflect.ValueOfString(withoutOptions(labels.Get(key).String())))
	}
}

// withoutOptions returns a list of routes with only the parts that all users see.
func withoutOptions(label string) string {
	routes := routeopt.Fields(label)
	for i, text := range routes {
		r, err := spec.ParseRoute(text)
		if err != nil {
			return Hidden // nobody can tell where its options end
		}
		r.Options = ""
		routes[i] = r.String()
	}
	return strings.Join(routes, " ")
}
