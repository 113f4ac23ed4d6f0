package client

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// WithRoutes returns a service's routes with those of texts, which replace any of the same host and path.
func WithRoutes(have []*shoalv1.Route, texts []string) ([]*shoalv1.Route, error) {
	out, old := slices.Clone(have), make(map[string]int, len(have))
	for i, r := range have {
		old[api.ToRoute(r).Name()] = i
	}
	given := map[string]spec.Route{}
	for _, text := range texts {
		r, err := spec.ParseRoute(text)
		if err != nil {
			return have, err
		}
		if before, ok := given[r.Name()]; ok && before != r {
			return have, fmt.Errorf("routes %s and %s have the same host and path: give one of them; its option app-root "+
				"redirects only the path itself", before, r)
		} else if ok {
			continue
		}
		given[r.Name()] = r
		if i, ok := old[r.Name()]; ok {
			out[i] = api.Route(r)
		} else {
			out = append(out, api.Route(r))
		}
	}
	return out, nil
}

// WithoutRoutes returns a service's routes without those that texts name by host and path, and fails if one is missing.
func WithoutRoutes(have []*shoalv1.Route, texts []string) ([]*shoalv1.Route, error) {
	ports, gone := make(map[string]uint16, len(have)), map[string]bool{}
	for _, r := range have {
		ports[api.ToRoute(r).Name()] = uint16(r.Port)
	}
	for _, text := range texts {
		r, err := spec.ParseRouteName(text)
		if err != nil {
			return have, err
		}
		if port, ok := ports[r.Name()]; !ok || r.Port != 0 && r.Port != port {
			return have, fmt.Errorf("the service has no route %s: 'shoal route ls' lists all routes", text)
		}
		gone[r.Name()] = true
	}
	return slices.DeleteFunc(slices.Clone(have), func(r *shoalv1.Route) bool { return gone[api.ToRoute(r).Name()] }), nil
}
