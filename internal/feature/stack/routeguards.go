package stack

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// The managers judge a deploy service by service. This file judges the stack's routes as a whole, so that the order of the
// steps decides nothing, and a route can't lose a guard between two of them.

// routeEntries returns the routes of a stack.
func (c cluster) routeEntries(stack string) (out []routing.Entry) {
	for name, s := range c.services {
		if s.GetSpec().GetLabels()[LabelStack] == stack {
			routes, _ := api.ToRoutes(s.GetSpec().GetRoutes()) // the managers have checked them
			out = append(out, routing.Served(name, routes)...)
		}
	}
	return out
}

// checkGuards fails if the plan opens a guarded path that the files don't name.
func (p *Plan) checkGuards(now cluster) error {
	if p.level < levels.V1_2 || p.settings.Import {
		return nil
	}
	before := now.routeEntries(p.objects.Stack)
	after := slices.DeleteFunc(slices.Clone(before), func(e routing.Entry) bool {
		return p.services[e.Service] != nil || p.pruned[e.Service] != nil
	})
	for _, v := range p.order {
		if v.want.Labels[LabelStack] == p.objects.Stack {
			after = append(after, routing.Served(v.name, v.want.Routes)...)
		}
	}
	var errs []error
	for _, o := range routing.Openings(before, after) {
		v := p.services[o.To.Service]
		switch {
		case o.Way == routing.Inherits && o.From.Service != o.To.Service:
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s will answer with 404: route %s doesn't get its requests, because it "+
				"lacks the %s of the removed route", o.From.Name(), o.To.Name(), spec.Few(o.Guards)))
		case v != nil && v.file != nil:
			errs = append(errs, v.file.located(o))
		default:
			errs = append(errs, fmt.Errorf("service %s: %w", o.To.Service, o))
		}
	}
	return joined(errs...)
}

// keepGuards gives the former services of a rollback the guards that their paths have now.
func (p *Plan) keepGuards(now cluster) {
	if p.level < levels.V1_2 || p.objects.former == nil {
		return
	}
	former := map[string][]spec.Route{}
	for _, s := range p.objects.Services {
		former[s.Spec.Name], _ = api.ToRoutes(s.former.GetRoutes()) // the managers have checked them
	}
	kept := routing.RolledBack(now.routeEntries(p.objects.Stack), former)
	for _, s := range p.objects.Services {
		name := s.Spec.Name
		p.Warnings = append(p.Warnings, routing.NotRolledBack(name, former[name], kept[name])...)
		s.former.Routes = api.Routes(kept[name])
	}
}

// redirecting returns a holder's spec in which the routes of moves are redirects. A trial gives a route up in a step of its
// own, which the managers refuse if a route without its guards would get the requests. A redirect has no guards to lose.
func redirecting(holder *shoalv1.Service, moves []portMove) *shoalv1.ServiceSpec {
	sp := proto.CloneOf(holder.GetSpec())
	for i, wire := range sp.GetRoutes() {
		if r := api.ToRoute(wire); movesRoute(moves, r) {
			only := routeopt.Options{Match: routing.Options(r).Match, Addresses: routing.Options(r).Addresses, RedirectTo: "/"}
			sp.Routes[i] = api.Route(spec.Route{Host: r.Host, Path: r.Path, HTTP: true, Options: only.String()})
		}
	}
	return sp
}
