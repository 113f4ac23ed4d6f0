package vip_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

const power, zone = "node.labels.power", "node.labels.zone"

func drawBalance(t *rapid.T) spec.Balance {
	return spec.Balance{
		Mode:     rapid.SampledFrom(append([]string{""}, spec.BalanceModes...)).Draw(t, "mode"),
		Affinity: rapid.SampledFrom([]time.Duration{0, 0, time.Minute}).Draw(t, "affinity"),
		Weight:   rapid.SampledFrom([]string{"", power}).Draw(t, "weight"),
		Prefer:   rapid.SampledFrom([][]string{nil, {spec.PreferNode}, {zone}, {spec.PreferNode, zone}}).Draw(t, "prefer"),
	}
}

func drawLabels(t *rapid.T) spec.NodeLabels {
	out := spec.NodeLabels{power: {}, zone: {}}
	for i := 1; i <= 4; i++ {
		n := fmt.Sprintf("n%d", i)
		out[power][n] = rapid.SampledFrom([]string{"", "0", "0", "1", "3", "100", "101", "-1", "much"}).Draw(t, "power")
		out[zone][n] = rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "zone")
	}
	return out
}

// TestNear: a near replica gets the connections while it can carry the clients, and all get them
// otherwise.
func TestNear(t *testing.T) {
	web := svc("web", spec.EndpointModeVIP, spec.VIPs{Network: "aaa", Addrs: []netip.Addr{ip("10.0.1.2")}})
	// Replicas are on n1 (zone a), n2 (a), n3 (b) and n4 (b).
	for _, c := range []struct {
		name    string
		balance spec.Balance
		clients map[string]int // by node
		down    string         // node whose replica is not ready
		port    bool
		want    string // weights, by node
	}{
		{"default", spec.Balance{}, map[string]int{"n1": 9}, "", false, "1 1 1 1"},
		{"weights", spec.Balance{Weight: power}, nil, "", false, "2 1 0 1"},
		{"node", spec.Balance{Prefer: []string{spec.PreferNode}}, map[string]int{"n1": 1, "n2": 1}, "", false, "1 0 0 0"},
		{"node with more than it can carry", spec.Balance{Prefer: []string{spec.PreferNode}}, map[string]int{"n1": 2, "n2": 1}, "", false, "1 1 1 1"},
		{"then its zone", spec.Balance{Prefer: []string{spec.PreferNode, zone}}, map[string]int{"n1": 2, "n2": 1}, "", false, "1 1 0 0"},
		{"node without a ready replica", spec.Balance{Prefer: []string{spec.PreferNode}}, map[string]int{"n2": 1}, "n1", false, "0 1 1 1"},
		{"zone with weights", spec.Balance{Prefer: []string{zone}, Weight: power}, map[string]int{"n1": 1, "n3": 1}, "", false, "2 1 0 0"},
		{"published: each node is a client", spec.Balance{Prefer: []string{spec.PreferNode}}, map[string]int{"n1": 1}, "", true, "1 0 0 0"},
		{"published, with too many more", spec.Balance{Prefer: []string{spec.PreferNode}}, map[string]int{"n1": 4}, "", true, "1 1 1 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := web
			s.Spec.Balance = c.balance
			if c.port {
				s.Ingress, s.Ports = "aaa", []spec.Port{{Published: 80, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}}
			}
			v := &spec.View{Self: "n1", Instance: "i", Networks: []spec.Network{netA}, Services: []spec.Service{s},
				Labels: spec.NodeLabels{power: {"n1": "4", "n2": "2", "n3": "0", "n4": "2"}, zone: {"n1": "a", "n2": "a", "n3": "b", "n4": "b"}}}
			for i := 1; i <= 4; i++ {
				n := fmt.Sprintf("n%d", i)
				v.Peers = append(v.Peers, spec.Peer{ID: n})
				state := spec.EndpointActive
				if n == c.down {
					state = spec.EndpointDraining
				}
				v.Endpoints = append(v.Endpoints, ep("web"+n, "web", "aaa", n, state, fmt.Sprintf("10.0.1.%d", 10+i)))
				for k := range c.clients[n] {
					v.Endpoints = append(v.Endpoints, ep(fmt.Sprintf("c%s-%d", n, k), "", "aaa", n, spec.EndpointIdle, fmt.Sprintf("10.0.1.%d", 50+10*i+k)))
				}
			}
			v.Sort()
			var got []string
			for _, b := range vip.Desired(v).Networks[0].Servers[0].Backends {
				got = append(got, strconv.Itoa(b.Weight))
			}
			if s := strings.Join(got, " "); s != c.want {
				t.Errorf("weights %s, want %s", s, c.want)
			}
		})
	}
}

// TestSamePlace: nodes of one zone that see the same make the same of it.
func TestSamePlace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := drawView(t, "v")
		for i := range v.Peers {
			v.Peers[i].Liveness, v.Peers[i].Dark = spec.PeerAlive, false
		}
		for i := range v.Services {
			v.Services[i].Spec.Balance.Prefer = []string{zone}
		}
		v.Endpoints = slices.DeleteFunc(v.Endpoints, func(e spec.Endpoint) bool { return e.Node == "n5" })
		v.Labels[zone]["n2"] = v.Labels[zone]["n1"]
		o := *v
		o.Self = "n2"
		a, b := vip.Desired(v), vip.Desired(&o)
		for i, n := range a.Networks {
			for k, s := range n.Servers {
				if !slices.Equal(s.Backends, b.Networks[i].Servers[k].Backends) {
					t.Fatalf("%s: %v at n1, %v at n2", s.VIP, s.Backends, b.Networks[i].Servers[k].Backends)
				}
			}
		}
	})
}

// TestSmallWeightsStayWithinTheSlots: weights that are rounded up to one slot don't make the table too large.
func TestSmallWeightsStayWithinTheSlots(t *testing.T) {
	s := svc("web", spec.EndpointModeVIP, spec.VIPs{Network: netA.ID, Addrs: []netip.Addr{ip("10.0.1.2")}})
	s.Spec.Balance.Weight = power
	v := &spec.View{Self: "n1", Instance: "i", Networks: []spec.Network{netA}, Services: []spec.Service{s},
		Labels: spec.NodeLabels{power: {"n1": "100", "n2": "1"}}, Peers: []spec.Peer{{ID: "n1"}, {ID: "n2"}}}
	for i := range 200 {
		v.Endpoints = append(v.Endpoints,
			ep(fmt.Sprint("t", i), "web", netA.ID, fmt.Sprint("n", 1+i%2), spec.EndpointActive, fmt.Sprint("10.0.1.", 10+i)))
	}
	v.Sort()
	total, backends := 0, vip.Desired(v).Networks[0].Servers[0].Backends
	for _, b := range backends {
		total += b.Weight
	}
	if len(backends) != 200 || total > 1024 || total < 900 {
		t.Errorf("%d backends have %d slots, want 200 with 900 to 1024", len(backends), total)
	}
}
