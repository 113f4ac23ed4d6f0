package play

import (
	"context"
	"net/netip"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file checks where virtual IPs lead (promise 3).

// checkBackends checks that a virtual IP leads to exactly the healthy replicas or the servers that are up, on each node
// that has a task on its network.
func (t *turn) checkBackends(ctx context.Context) {
	for name, v := range t.now.services {
		for _, s := range v.GetOutside().GetServers() {
			if up := t.servers[uint16(s.Port)]; s.Leaving == "" && (s.Health == "up") != up {
				t.report("3/backend-state", name, nil, "%s counts as %q", s.Backend, s.Health)
			}
		}
	}
	for _, n := range t.world.Nodes {
		m, ok := n.Machine.(*sim.Machine)
		if !ok {
			return // in a lab, chaos checks this with packets
		}
		all, err := m.Backends(ctx)
		for name, v := range t.now.services {
			for _, vip := range v.Vips {
				if len(vip.Addrs) == 0 || !t.now.hasNetwork(n.Name, vip.Network) || t.undecided(v) {
					continue
				}
				got := slices.SortedFunc(slices.Values(all[netip.MustParseAddr(vip.Addrs[0])]), netip.Addr.Compare)
				if want := t.targets(v, vip.Network); err != nil || !slices.Equal(got, want) {
					t.report("3/backends", name, nil, "%s balances over %v (%v), want %v", n.Name, got, err, want)
				}
			}
		}
	}
}

// undecided reports whether the service's connections may go to only a part of what is up: a canary's share may be 0,
// and former backends or replicas serve until their successors do.
func (t *turn) undecided(v service) bool {
	former := v.GetOutside().GetKeepsReplicas() ||
		slices.ContainsFunc(v.GetOutside().GetServers(), func(s *shoalv1.Outside_Server) bool { return s.Leaving != "" })
	return v.canary() != nil || former && len(t.serversUp(v)) == 0 && (v.outside() || len(v.healthy()) == 0)
}

// targets returns the addresses on a network that a service's connections are to reach.
func (t *turn) targets(v service, network string) (want []netip.Addr) {
	for _, p := range v.healthy() {
		if addrs := addrsOn(v.task(p), network); addrs != nil {
			want = append(want, netip.MustParseAddr(addrs[0]))
		}
	}
	for _, s := range t.serversUp(v) {
		for _, in := range s.StandIns {
			if in.Network == network {
				want = append(want, netip.MustParseAddr(in.Addr))
			}
		}
	}
	slices.SortFunc(want, netip.Addr.Compare)
	return want
}

// serversUp returns the backends of a service that accept connections.
func (t *turn) serversUp(v service) []*shoalv1.Outside_Server {
	return where(v.GetOutside().GetServers(), func(s *shoalv1.Outside_Server) bool {
		return t.servers[uint16(s.Port)] && slices.Contains(v.Spec.Backends, s.Backend)
	})
}

// hasNetwork reports whether a node runs a replica on a network.
func (s *state) hasNetwork(node, network string) bool {
	return slices.ContainsFunc(s.programs, func(p program) bool {
		return p.node == node && p.healthy && addrsOn(s.services[p.service].task(p), network) != nil
	})
}
