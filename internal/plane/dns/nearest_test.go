package dns

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestOwnNodeFirst(t *testing.T) {
	v := &spec.View{
		Networks: []spec.Network{{ID: "d", Name: spec.DefaultNetwork}, {ID: "o", Name: "app"}},
		Peers:    []spec.Peer{{ID: "m1", Name: "node1"}, {ID: "m2", Name: "node2"}, {ID: "w", Name: "node3"}},
		Services: []spec.Service{{
			ID: "web", Spec: spec.ServiceSpec{Name: "web", Networks: []spec.NetworkAttachment{{Network: "d"}}},
			VIPs: []spec.VIPs{{Network: "d", Addrs: []netip.Addr{ip("10.0.0.100")}}},
		}},
	}
	for _, e := range [][5]string{
		{"d", "m1", "db", "", "10.0.0.1"}, {"d", "m2", "db", "", "10.0.0.2"}, {"d", "w", "db", "", "10.0.0.3"},
		{"d", "w", "web", "", "10.0.0.4"}, {"d", "w", "example.com", "", "10.0.0.5"}, {"d", "m1", "cache", "", "10.0.0.6"},
		{"o", "m1", "agent", "", "10.0.1.1"}, {"o", "w", "agent", "mail.example.com", "10.0.1.3"},
	} {
		v.Endpoints = append(v.Endpoints, spec.Endpoint{
			Task: "t" + e[4], Network: e[0], Node: e[1], TaskName: e[2], Hostname: e[3], Addrs: []netip.Addr{ip(e[4])},
			State: spec.EndpointActive, ByWorker: e[1] == "w",
		})
	}
	v.Sort()
	z := NewZone(v, ZoneOptions{})
	for _, c := range []struct{ node, link, name, want string }{
		{"m1", "", "db", "10.0.0.1"},
		{"w", "", "db", "10.0.0.3"},
		{"m3", "", "db", "10.0.0.1 10.0.0.2"},
		{"m1", "", "db.node2", "10.0.0.2"},
		{"m1", "", "web", "10.0.0.100"},
		{"w", "", "web", "10.0.0.100"},
		{"w", "web", "web", "10.0.0.4"},
		{"m1", "", "example.com", ""},
		{"w", "", "example.com", "10.0.0.5"},
		{"m2", "", "cache", "10.0.0.6"},
		{"m2", "cache", "cache", ""}, // its own is stopped, and another node's is no stand-in
		{"m1", "", "agent", "10.0.1.1 10.0.1.3"},
		{"m1", "", "mail.example.com", ""},
		{"w", "", "mail.example.com", "10.0.1.3"},
	} {
		if got := found(z, &Asker{Node: c.node, Near: []string{c.link}, Networks: []string{"d", "o"}}, c.name); got != c.want {
			t.Errorf("on %s with a link to %q, %s is %q, want %q", c.node, c.link, c.name, got, c.want)
		}
	}
}
