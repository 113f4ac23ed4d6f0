package routing

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Ports returns each port of some routes once, in ascending order.
func Ports(routes []spec.Route) (ports []uint16) {
	for _, r := range routes {
		if i, found := slices.BinarySearch(ports, r.Port); !found {
			ports = slices.Insert(ports, i, r.Port)
		}
	}
	return ports
}
