package stack

import (
	"github.com/shoalnet/shoal/spec"
)

// routesKey is the key of a service that lists its routes, in the form of --route.
const routesKey = "x-routes"

// setRoutes reads a service's routes. A secret of the file gets the name that it has in the cluster.
func setRoutes(in ownSource, out *spec.ServiceSpec) error {
	out.Routes = nil
	var items []any
	switch v := in.Extensions[routesKey].(type) {
	case nil:
	case []any:
		items = v
	default:
		items = []any{v}
	}
	for _, item := range items {
		text, ok := item.(string)
		if !ok {
			return wrong(routesKey, "%v is not a route: use a list of texts, like [shop.example.com:8000]", item)
		}
		r, err := spec.ParseRoute(text)
		if err != nil {
			return wrongItem(routesKey, text, "%w", err)
		}
		if r.Secret != "" {
			secret, ok := in.file.Project.Secrets[r.Secret]
			if !ok {
				return wrongItem(routesKey, text, "secret %s is not defined: add it under the top-level secrets", r.Secret)
			}
			r.Secret = scoped(in.stack, r.Secret, secret.Name, bool(secret.External))
		}
		out.Routes = append(out.Routes, r)
	}
	return nil
}
