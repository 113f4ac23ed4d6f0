package view

import (
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// routesInTable is how many routes of a service a table shows.
const routesInTable = 3

// Entrances returns a service's published ports and its first routes for a table.
func Entrances(s *shoalv1.Service) string {
	var out []string
	if ports := Ports(s.Ports); ports != "" {
		out = append(out, ports)
	}
	routes := s.GetSpec().GetRoutes()
	for _, r := range routes[:min(len(routes), routesInTable)] {
		text := api.ToRoute(r).URL()
		if r.Port != 0 { // a redirect has none
			text += fmt.Sprintf("->%d", r.Port)
		}
		out = append(out, text)
	}
	if more := len(routes) - routesInTable; more > 0 {
		out = append(out, fmt.Sprintf("%d more", more))
	}
	return strings.Join(out, ", ")
}
