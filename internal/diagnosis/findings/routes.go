package findings

import (
	"fmt"
	"time"

	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// modeRoute marks a port that isn't published, and that routes lead to.
const modeRoute = "route"

// routePorts returns each port of some routes once.
func routePorts(routes []spec.Route) (out []spec.Port) {
	for _, port := range routing.Ports(routes) {
		out = append(out, spec.Port{Protocol: spec.TCP, Target: port, Mode: modeRoute})
	}
	return out
}

// unrouted is the finding of a route's port without a socket.
func unrouted(to uint16, socks []Socket) (*Finding, time.Duration) {
	f := &Finding{Kind: Port, Target: Target(to, spec.TCP)}
	leads := fmt.Sprintf("a route leads to port %d, but the program listens ", to)
	if len(public(socks)) > 0 {
		f.Message = leads + "on " + Ports(socks)
		f.Hint = fmt.Sprintf("end the route with the program's port, or make it listen on %d", to)
		return f, otherPortTime
	}
	f.Kind, f.Message, f.Hint = NoPort, leads+noPort, fmt.Sprintf("make it listen on port %d of 0.0.0.0", to)
	if local := servers(socks); len(local) > 0 {
		f.Message = leads + "only on " + list(local, address)
	} else {
		f.NoSocket = true
	}
	return f, startTime
}
