package docker

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// RoutesLabel is the label of a service by which Docker's clients set its routes, separated by white space.
const RoutesLabel = spec.LabelRoutes

// LabelRoutes returns the routes that a service's labels ask for.
func LabelRoutes(labels map[string]string) (routes []spec.Route, _ error) {
	for _, text := range routeopt.Fields(labels[RoutesLabel]) {
		r, err := spec.ParseRoute(text)
		if err != nil {
			return nil, fmt.Errorf("label %s: %w", RoutesLabel, err)
		}
		routes = append(routes, r)
	}
	return routes, nil
}

// relabeledRoutes returns a service's routes once it has new labels. Routes that were added otherwise stay.
func relabeledRoutes(s spec.ServiceSpec, labels map[string]string) ([]spec.Route, error) {
	if s.Labels[RoutesLabel] == labels[RoutesLabel] {
		return s.Routes, nil
	}
	routes, err := LabelRoutes(labels)
	if err != nil {
		return nil, err
	}
	old, _ := LabelRoutes(s.Labels) // a wrong label has set no routes
	replaced := map[string]bool{}
	for _, r := range slices.Concat(old, routes) {
		replaced[r.Name()] = true
	}
	kept := slices.DeleteFunc(slices.Clone(s.Routes), func(r spec.Route) bool { return replaced[r.Name()] })
	return append(kept, routes...), nil
}
