package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/rollout"
	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// routesKey is the key of a service that lists its routes, in the form of --route.
const routesKey = "x-routes"

// imagePort is the value of a route's key port that stands for the lowest TCP port of the image.
const imagePort = "image"

// setRoutes reads a service's routes, from its label and its key. The key's secrets get their names in the cluster.
func setRoutes(in ownSource, out *spec.ServiceSpec) (err error) {
	if out.Routes = nil; in.Deploy != nil {
		if out.Routes, err = docker.LabelRoutes(in.Deploy.Labels); err != nil {
			return wrong("deploy.labels", "%w", err)
		}
	}
	for _, item := range routeItems(in.Extensions[routesKey]) {
		text, err := routeText(item)
		if err != nil {
			return wrong(routesKey, "%w", err)
		}
		r, err := parseRouteItem(item, text)
		if err == nil {
			err = in.scopeSecrets(&r)
		}
		if err != nil {
			return wrongItem(routesKey, text, "%w", err)
		}
		out.Routes = append(out.Routes, r)
	}
	return nil
}

// routeItems returns the items of a value of routesKey, which is a list or a single item.
func routeItems(v any) []any {
	if list, isList := v.([]any); isList || v == nil {
		return list
	}
	return []any{v}
}

// parseRouteItem returns the route of an item of routesKey. text is the result of routeText.
func parseRouteItem(item any, text string) (spec.Route, error) {
	if mapping(item)["port"] == imagePort {
		return spec.ParseRouteName(text)
	}
	return spec.ParseRoute(text)
}

// routeText returns an item of routesKey in the form of --route. A map has the key route, and a key for each option.
func routeText(item any) (string, error) {
	if text, ok := item.(string); ok {
		return text, nil
	}
	keys, _ := item.(map[string]any)
	text, ok := keys["route"].(string)
	if !ok {
		return "", fmt.Errorf("%v is not a route: use a list of texts, like [shop.example.com:8000], or of maps with "+
			"the key route", item)
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		values, isList := keys[key].([]any)
		if !isList {
			values = []any{keys[key]}
		}
		for _, v := range values {
			_, nested := v.(map[string]any)
			switch value := fmt.Sprint(v); { // a variable gives true and false as texts
			case nested || v == nil || value == "":
				return "", fmt.Errorf("route %s: option %s needs a text, a number, true or a list of texts: quote a header, "+
					`like "X-Frame-Options: DENY"`, text, key)
			case key == "route" || key == "port" && value == imagePort || value == "false" && routeopt.Switch(key):
			case value == "true":
				text += "," + key
			default:
				text += "," + routeopt.Item{Key: key, Value: value}.String()
			}
		}
	}
	return text, nil
}

// scopeSecrets gives a route's secrets their names in the cluster.
func (in ownSource) scopeSecrets(r *spec.Route) error {
	o := routing.Options(*r)
	names := []*string{&r.Secret, &o.BasicAuth}
	for i := range o.ClientCAs {
		names = append(names, &o.ClientCAs[i])
	}
	for _, name := range names {
		if *name == "" {
			continue
		}
		var err error
		*name, err = in.file.secretName(in.stack, *name)
		if err != nil {
			return err
		}
	}
	r.Options = o.String()
	return nil
}

// takeImagePort gives the routes without a port that of the service's image.
func (p *Plan) takeImagePort(ctx context.Context, out *spec.ServiceSpec) error {
	var lowest uint16
	for i, r := range out.Routes {
		if r.Port != 0 || routing.Options(r).Redirects() {
			continue
		}
		if ct := api.ServiceSpec(*out).GetTask().GetContainer(); lowest == 0 && ct.GetImage() != "" {
			ct.RegistryAuth = out.Task.RegistryAuth
			exposed, err := imagecheck.Exposed(ctx, p.c, p.node, ct)
			if err != nil {
				return fmt.Errorf("route %s takes its port from the image, which can't be read: %s", r.Name(), client.Message(err))
			}
			for _, text := range exposed {
				if n, err := strconv.ParseUint(strings.TrimSuffix(text, "/tcp"), 10, 16); err == nil {
					lowest = min(uint16(n), cmp.Or(lowest, uint16(n)))
				}
			}
		}
		if out.Routes[i].Port = lowest; lowest == 0 {
			return fmt.Errorf("route %s takes its port from the image, which exposes none: give one, like %[1]s:8000", r.Name())
		}
	}
	return nil
}

// awaitAuth has each service wait for the auth service that the same file has for its routes.
func (p *Plan) awaitAuth() {
	owners := map[string]string{} // by host
	for _, v := range p.order {
		for _, r := range v.want.Routes {
			owners[r.Host] = v.name
		}
	}
	for _, v := range p.order {
		for _, r := range v.want.Routes {
			host, _ := routing.Options(r).AuthRoute()
			need := rollout.Need{Service: owners[host], Condition: rollout.Started, Optional: true}
			if need.Service != "" && !slices.Contains(v.needs, need) && !p.reaches(need, v.name, map[string]bool{}) {
				v.needs = append(v.needs, need)
			}
		}
	}
}

// isCertificate reports whether a route of the plan has its certificate or its users in a secret. The managers check its data.
func (p *Plan) isCertificate(b *shoalv1.Blob) bool {
	return b.Kind == string(spec.KindSecret) && slices.ContainsFunc(p.order, func(v *servicePlan) bool {
		return slices.ContainsFunc(v.want.Routes, func(r spec.Route) bool { return slices.Contains(r.Secrets(), b.Name) })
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
		occupies := func(r spec.Route) bool { return r.Occupies(h.port) }
		if h.service != v.name && slices.ContainsFunc(v.want.Routes, occupies) && p.pruned[h.service] == nil && p.givesUp(h) {
			v.take(portMove{holder: h.service, port: h.port})
		}
	}
}

func movesRoute(moves []portMove, r spec.Route) bool {
	return slices.ContainsFunc(moves, func(m portMove) bool { return m.route == r.Name() })
}

// lent returns the routes that a service keeps until the services that are to get them run.
func (p *Plan) lent(is *shoalv1.Service) (routes []spec.Route) {
	for _, r := range is.GetSpec().GetRoutes() {
		move := portMove{holder: is.Spec.Name, route: api.ToRoute(r).Name()}
		if slices.ContainsFunc(p.order, func(v *servicePlan) bool { return slices.Contains(v.takes, move) }) {
			routes = append(routes, api.ToRoute(r))
		}
	}
	return routes
}
