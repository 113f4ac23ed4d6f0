package stack

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// floatingPortsOption returns the option that adds ports at floating addresses to those of the key ports, whose syntax
// has no place for an address's name.
func floatingPortsOption(s *spec.ServiceSpec) shoalOption {
	var floating []spec.Port
	list := listOption("publish", &floating, parseFloatingPorts)
	return shoalOption{list.name, func(value any) error {
		err := list.set(value)
		s.Ports = slices.Clone(s.Ports)
		for i := range s.Ports { // a deployed service may have had the same numbers at a floating address
			s.Ports[i].Floating = ""
		}
		s.Ports = append(s.Ports, floating...)
		return err
	}}
}

func parseFloatingPorts(texts []string) ([]spec.Port, error) {
	ports, err := client.ParsePublishes(texts, spec.PortIngress)
	if i := slices.IndexFunc(ports, func(p spec.Port) bool { return p.Floating == "" }); i >= 0 {
		return nil, fmt.Errorf("port %s names no floating address: write it like public:443:8443, or under ports", ports[i])
	}
	return ports, err
}
