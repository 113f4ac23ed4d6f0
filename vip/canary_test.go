package vip_test

import (
	"fmt"
	"net/netip"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// TestCanaryShare: the canary's weights are exactly its share, for any numbers of replicas and any options. A version
// without a ready replica leaves everything to the other.
func TestCanaryShare(t *testing.T) {
	network := netA
	network.Subnets = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}
	rapid.Check(t, func(t *rapid.T) {
		s := svc("web", spec.EndpointModeVIP, spec.VIPs{Network: network.ID, Addrs: []netip.Addr{ip("10.0.1.2")}})
		s.Spec.Balance = drawBalance(t)
		s.Canary = &spec.Canary{Tag: "-new", Percent: rapid.IntRange(0, 100).Draw(t, "percent")}
		v := &spec.View{Self: "n1", Instance: "i", Networks: []spec.Network{network}, Services: []spec.Service{s},
			Labels: drawLabels(t), Peers: []spec.Peer{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}, {ID: "n4"}}}
		replicas := rapid.OneOf(rapid.IntRange(0, 7), rapid.IntRange(0, 1500))
		ready, version := map[string]int{}, map[netip.Addr]string{}
		for _, name := range []string{"-old", "-new"} {
			ready[name] = replicas.Draw(t, name)
			for i := range ready[name] + 1 {
				n, state := len(version), spec.EndpointActive
				if i == 0 {
					state = spec.EndpointDraining
				}
				e := ep(fmt.Sprint(n, name), "web", network.ID, fmt.Sprint("n", 1+n%4), state,
					fmt.Sprintf("10.0.%d.%d", 2+n/250, 1+n%250))
				v.Endpoints, version[e.Addrs[0]] = append(v.Endpoints, e), name
			}
		}
		v.Sort()
		weights := map[string]int{}
		for _, b := range vip.Desired(v).Networks[0].Servers[0].Backends {
			weights[version[b.Addr]] += b.Weight
		}
		want, total := s.Canary.Percent, weights["-old"]+weights["-new"]
		if ready["-new"] == 0 {
			want = 0
		} else if ready["-old"] == 0 {
			want = 100
		}
		if 100*weights["-new"] != want*total || (total == 0) != (ready["-old"]+ready["-new"] == 0) {
			t.Fatalf("weights %v of the replicas %v, want %d%%", weights, ready, want)
		}
		if total > max(1024, 2*len(version)) {
			t.Fatalf("%d slots for %d replicas", total, len(version))
		}
	})
}

// TestCanaryAtItsLimits: a version gets all connections if the other has no ready replica, whatever its share is.
func TestCanaryAtItsLimits(t *testing.T) {
	for _, c := range []struct {
		stable, canary, percent int
		want                    string // weights, the stable replicas first
	}{
		{0, 2, 0, "[1 1]"}, {0, 2, 30, "[1 1]"}, {0, 2, 100, "[1 1]"},
		{2, 0, 0, "[1 1]"}, {2, 0, 30, "[1 1]"}, {2, 0, 100, "[1 1]"},
		{1, 1, 0, "[1 0]"}, {1, 1, 1, "[99 1]"}, {1, 1, 50, "[1 1]"}, {1, 1, 99, "[1 99]"}, {1, 1, 100, "[0 1]"},
		{1, 1, -5, "[1 0]"}, {1, 1, 105, "[0 1]"},
		{2, 1, 10, "[9 9 2]"}, {1, 3, 25, "[9 1 1 1]"}, {3, 2, 1, "[66 66 66 1 1]"},
		{4, 3, 1, "[247 248 247 248 3 3 4]"}, // exact weights would need 1,200 slots
	} {
		s := svc("web", spec.EndpointModeVIP, spec.VIPs{Network: "aaa", Addrs: []netip.Addr{ip("10.0.1.2")}})
		s.Canary = &spec.Canary{Tag: "-new", Percent: c.percent}
		v := &spec.View{Self: "n1", Networks: []spec.Network{netA}, Services: []spec.Service{s}}
		for i := range c.stable + c.canary {
			task := fmt.Sprint(i)
			if i >= c.stable {
				task += "-new"
			}
			v.Endpoints = append(v.Endpoints, ep(task, "web", "aaa", "n1", spec.EndpointActive, fmt.Sprint("10.0.1.", 10+i)))
		}
		if got := weightsOf(v); got != c.want {
			t.Errorf("%d stable replicas and %d of a canary at %d %%: weights %s, want %s", c.stable, c.canary, c.percent, got, c.want)
		}
	}
}

// weightsOf returns the weights of a View's first server.
func weightsOf(v *spec.View) string {
	v.Sort()
	var weights []int
	for _, b := range vip.Desired(v).Networks[0].Servers[0].Backends {
		weights = append(weights, b.Weight)
	}
	return fmt.Sprint(weights)
}
