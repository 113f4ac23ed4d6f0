package stack

import (
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/docker"
	"github.com/shoalnet/shoal/spec"
)

// routesKey is the key of a service that lists its routes, in the form of --route.
const routesKey = "x-routes"

// setRoutes reads a service's routes, from its label and its key. The key's secrets get their names in the cluster.
func setRoutes(in ownSource, out *spec.ServiceSpec) (err error) {
	if out.Routes = nil; in.Deploy != nil {
		if out.Routes, err = docker.LabelRoutes(in.Deploy.Labels); err != nil {
			return wrong("deploy.labels", "%w", err)
		}
	}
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

// isCertificate reports whether a route of the plan has its certificate in a secret. The managers check its data.
func (p *Plan) isCertificate(b *shoalv1.Blob) bool {
	return b.Kind == string(spec.KindSecret) && slices.ContainsFunc(p.order, func(v *servicePlan) bool {
		return slices.ContainsFunc(v.want.Routes, func(r spec.Route) bool { return r.Secret == b.Name })
	})
}

// routesGivenUp returns the services that lose routes by the plan, by the routes' names.
func (p *Plan) routesGivenUp(now cluster) map[string]string {
	out := map[string]string{}
	for name, s := range now.services {
		v := p.services[name]
		if p.pruned[name] == nil && (v == nil || !v.updated) {
			continue
		}
		kept := map[string]bool{}
		if v != nil {
			for _, r := range v.want.Routes {
				kept[r.Name()] = true
			}
		}
		for _, r := range s.GetSpec().GetRoutes() {
			if route := api.ToRoute(r).Name(); !kept[route] {
				out[route] = name
			}
		}
	}
	return out
}

// takeRoutes plans how a service gets routes from others, and the proxy's ports from services that stay.
// A pruned service with these ports is removed first: see pruneFirst.
func (p *Plan) takeRoutes(v *servicePlan, givenUp map[string]string, held map[uint16][]holding) {
	if len(v.want.Routes) == 0 {
		return
	}
	for _, r := range v.want.Routes {
		if holder := givenUp[r.Name()]; holder != "" && !slices.Contains(v.follows, holder) {
			v.take(portMove{holder: holder, route: r.Name()})
		}
	}
	for _, h := range slices.Concat(held[spec.HTTPPort], held[spec.HTTPSPort]) {
		if h.service != v.name && h.port.TakenByRoutes() && p.pruned[h.service] == nil && p.givesUp(h) {
			v.take(portMove{holder: h.service, port: h.port})
		}
	}
}

func movesRoute(moves []portMove, r spec.Route) bool {
	return slices.ContainsFunc(moves, func(m portMove) bool { return m.route == r.Name() })
}
