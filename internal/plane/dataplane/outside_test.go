package dataplane

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/spec"
)

// verdictsAt has a node's results by the server's port.
type verdictsAt map[uint16]backends.Verdict

func (verdictsAt) Follow(*spec.View) {}
func (verdictsAt) Pending() bool     { return false }

func (c verdictsAt) Verdict(at netip.AddrPort) (backends.Verdict, bool) {
	v, ok := c[at.Port()]
	return v, ok
}

func TestOutsideServersAsEndpoints(t *testing.T) {
	addr := func(n uint16) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}) }
	server := func(n uint16, health, leaving string) spec.OutsideServer {
		return spec.OutsideServer{Backend: fmt.Sprint("db:", n), Addr: netip.MustParseAddr("192.0.2.7"), Port: n, Health: health,
			Leaving: leaving, StandIns: []spec.StandIn{{Network: "app", Addr: addr(n)}, {Network: "elsewhere", Addr: addr(n)}}}
	}
	replica := func(state spec.EndpointState) []spec.Endpoint {
		return []spec.Endpoint{{Task: "t", Service: "db", Network: "app", Node: "other", Addrs: []netip.Addr{addr(9)}, State: state}}
	}
	type servers = []spec.OutsideServer
	var k outside // one for all steps, so that each begins with what the last has left
	for i, step := range []struct {
		servers  servers
		own      verdictsAt
		replicas []spec.Endpoint
		want     string
	}{
		{servers{server(2, "", ""), server(3, spec.BackendUp, "")}, nil, nil, "2 draining, 3 active"},
		{servers{server(2, spec.BackendDown, ""), server(3, spec.BackendUp, "")}, verdictsAt{2: {Up: true}, 3: {}}, nil, "2 active, 3 draining"},
		{servers{server(2, spec.BackendUp, ""), server(3, spec.BackendUp, "")}, verdictsAt{3: {Lost: true}}, nil, "2 active"},
		{servers{server(2, spec.BackendUp, spec.BackendReplaced), server(3, "", "")}, nil, nil, "2 active, 3 draining"},
		{servers{server(2, spec.BackendUp, spec.BackendReplaced)}, nil, replica(spec.EndpointStarting), "2 active, 9 starting"},
		{servers{server(2, spec.BackendUp, spec.BackendReplaced)}, nil, replica(spec.EndpointActive), "2 draining, 9 active"},
		{servers{server(2, spec.BackendUp, spec.BackendDraining)}, nil, nil, "2 draining"},
		{nil, nil, replica(spec.EndpointActive), "9 active"},
	} {
		v := &spec.View{Self: "self", Roster: spec.NewRoster(step.replicas),
			Networks: []spec.Network{{ID: "app", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}},
			Services: []spec.Service{{ID: "db", Outside: &spec.Outside{Servers: step.servers}}}}
		k.add(v, step.own)
		var got []string
		for _, e := range k.fallBack(v, nil).AllEndpoints().All() {
			got = append(got, fmt.Sprint(e.Addrs[0].As4()[3], " ", e.State))
		}
		if slices.Sort(got); strings.Join(got, ", ") != step.want {
			t.Errorf("step %d: %v, want %s", i, got, step.want)
		}
	}
}
