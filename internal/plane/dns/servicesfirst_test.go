package dns

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestServicesGoBeforeContainers(t *testing.T) {
	service := func(name, network, vip string, aliases ...string) spec.Service {
		return spec.Service{
			ID: name, Spec: spec.ServiceSpec{Name: name, Networks: []spec.NetworkAttachment{{Network: network, Aliases: aliases}}},
			VIPs: []spec.VIPs{{Network: network, Addrs: []netip.Addr{ip(vip)}}},
		}
	}
	single := func(name, node, addr string, aliases ...string) spec.Endpoint {
		return spec.Endpoint{
			Task: "id-" + name, TaskName: name, Hostname: "host-" + name, Network: "open", Node: node, Aliases: aliases,
			Addrs: []netip.Addr{ip(addr)}, State: spec.EndpointActive, ByWorker: node != "m",
		}
	}
	v := &spec.View{
		Networks: []spec.Network{{ID: "open", Name: "open"}, {ID: "private", Name: "private"}},
		Services: []spec.Service{
			service("shop_db", "open", "10.0.1.100", "db"),
			service("cache", "private", "10.0.2.100", "queue", "host-rival", "rival", "mail"),
		},
		Endpoints: []spec.Endpoint{
			single("rival", "w", "10.0.1.1", "db", "cache", "queue", "alone"), single("friend", "w", "10.0.1.2"),
			single("stranger", "w2", "10.0.1.3"), single("admin", "m", "10.0.1.4", "mail"),
		},
	}
	v.Sort()
	z := NewZone(v, ZoneOptions{})
	for _, c := range []struct{ task, node, networks, link, name, want string }{
		{"replica", "m", "open", "", "db", "10.0.1.100"},
		{"replica", "w", "open", "", "db.open", "10.0.1.100"},
		{"id-friend", "w", "open", "", "db", "10.0.1.100"},
		{"replica", "m", "open private", "", "cache", "10.0.2.100"},
		{"replica", "m", "open private", "", "queue.shoal", "10.0.2.100"},
		{"replica", "m", "open private", "", "rival", "10.0.2.100"},
		{"replica", "m", "open private", "", "host-rival", "10.0.2.100"},
		{"replica", "w", "open private", "", "cache", "10.0.2.100"},
		{"id-stranger", "w2", "open private", "", "cache", "10.0.2.100"},
		{"id-friend", "w", "open private", "", "cache", "10.0.2.100"},
		{"replica", "m", "open private", "", "mail", "10.0.2.100"},

		// These mean the container.
		{"replica", "m", "open private", "", "alone", "10.0.1.1"},
		{"replica", "m", "open private", "", "cache.open", "10.0.1.1"},
		{"replica", "m", "open", "", "cache", "10.0.1.1"},
		{"id-friend", "w", "open", "db", "db", "10.0.1.1"},
	} {
		a := &Asker{Task: c.task, Node: c.node, Near: []string{c.link}, Networks: strings.Fields(c.networks)}
		if got := found(z, a, c.name); got != c.want {
			t.Errorf("for %s on %s with %s, %s is %q, want %q", c.task, c.node, c.networks, c.name, got, c.want)
		}
	}
}
