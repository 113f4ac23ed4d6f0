package serviceflags

import (
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// routeSettings are about HTTP and HTTPS by host name.
var routeSettings = []setting{
	list{
		name: "route", attached: true,
		help: "send requests for a host to a port of the service: [http://]HOST[/PATH]:PORT, like shop.example.com:8000; " +
			"options follow after commas, like ,secret=NAME for your own certificate or ,basic-auth=SECRET: " +
			"the manual's route-options.md lists them (repeatable)",
		add: variant{help: "add or update a route, as in 'svc create --route'"},
		rm:  variant{help: "remove a route: HOST[/PATH]", offer: ofService(routeNames)},
		put: func(d *draft, routes []string) (err error) {
			d.Spec.Routes, err = client.WithRoutes(d.Spec.Routes, routes)
			return err
		},
		remove: func(d *draft, routes []string) (err error) {
			d.Spec.Routes, err = client.WithoutRoutes(d.Spec.Routes, routes)
			return err
		},
	},
}

// routeNames returns a service's routes as --route-rm takes them.
func routeNames(s *shoalv1.Service) (out []string) {
	for _, r := range s.GetSpec().GetRoutes() {
		out = append(out, api.ToRoute(r).Name())
	}
	return out
}
