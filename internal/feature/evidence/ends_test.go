package evidence

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// newScene adds to the stage's scene the proxy, a virtual IP of web, and a single task with a port of the host.
func newScene() Scene {
	s := newStage().Scene
	web, _ := s.View.Service("svc")
	web.VIPs = []spec.VIPs{{Network: "net", Addrs: []netip.Addr{netip.MustParseAddr("10.0.1.2")}}}
	web.Ports = append(slices.Clone(web.Ports), spec.Port{Published: 9000, Protocol: spec.TCP, Mode: spec.PortHost})
	s.View.Catalog, s.Routes = spec.NewCatalog([]spec.Service{web}), true
	s.View.Sandboxes = []spec.Sandbox{{Task: "db1", Name: "db.db1", Netns: "of-db", Ports: []spec.Port{
		{Published: 5432, Protocol: spec.TCP},
		{Published: 5433, Protocol: spec.TCP, Addr: netip.MustParseAddr("127.0.0.1")},
	}}}
	return s
}

func TestEnds(t *testing.T) {
	none := func(*Sighting) {}
	from := func(peer string) func(*Sighting) {
		return func(x *Sighting) { x.Peer = netip.MustParseAddr(peer) }
	}
	for _, tc := range []struct {
		name     string
		src, dst string
		edit     func(*Sighting) // of a TCP packet that the host receives at eth0
		want     string
	}{
		{"a published port", "203.0.113.9:40000", "192.0.2.1:8080", none,
			"outside 203.0.113.9 > web"},
		{"a port of a single task", "203.0.113.9:40000", "192.0.2.1:5432", none,
			"outside 203.0.113.9 > db"},
		{"a port of another address", "203.0.113.9:40000", "192.0.2.1:5433", none,
			"outside 203.0.113.9 > 192.0.2.1, ignored"},
		{"a host port without a replica here", "203.0.113.9:40000", "192.0.2.1:9000", none,
			"outside 203.0.113.9 > 192.0.2.1, ignored"},
		{"another protocol", "203.0.113.9:40000", "192.0.2.1:8080", func(x *Sighting) { x.Protocol = spec.UDP },
			"outside 203.0.113.9 > 192.0.2.1, ignored"},
		{"the proxy's port", "203.0.113.9:40000", "192.0.2.1:443", none,
			"outside 203.0.113.9 > (proxy)"},
		{"a packet of the server", "192.0.2.1:8080", "203.0.113.9:40000", func(x *Sighting) { x.Notes = Back },
			"outside 203.0.113.9 > web"},
		{"the node itself", "192.0.2.1:40000", "192.0.2.1:8080", func(x *Sighting) { x.Device = "lo" },
			"node node1 > web"},
		{"the node's address from outside", "192.0.2.1:40000", "192.0.2.1:8080", none,
			"outside 192.0.2.1 > web"},
		{"the proxy", "192.0.2.1:40000", "198.51.100.1:80", func(x *Sighting) { x.Notes = ByProxy },
			"proxy (proxy) > (a replica)"},
		{"a task of another node", "10.0.1.9:40000", "10.0.1.2:80", from("192.0.2.2"),
			"task client > web, by n2"},
		{"through the mesh", "10.0.1.9:40000", "10.0.1.3:80", from(spec.MeshAddr(2).String()),
			"task client > web, by n2"},
		{"VXLAN from an address of no node", "10.0.1.9:40000", "10.0.1.3:80", from("198.51.100.7"),
			"task client > web, by unknown"},
		{"the arrival wasn't seen", "10.0.1.9:40000", "10.0.1.3:80", func(x *Sighting) { x.Place = network },
			"task client > web, by unknown"},
		{"a task with an address of its own", "172.16.0.2:40000", "198.51.100.1:80", func(x *Sighting) { x.Place, x.Kind = inTask, Sent },
			"task web.1 > 198.51.100.1"},
		{"a broadcast", "10.0.1.9:40000", "10.0.1.255:137", none,
			"task client > 10.0.1.255, ignored"},
		{"a multicast", "10.0.1.9:40000", "239.1.1.1:137", none,
			"task client > 239.1.1.1, ignored"},
		{"a late answer of DNS", "10.0.1.9:53", "10.0.1.3:40000", func(x *Sighting) { x.Protocol = spec.UDP },
			"task client > web, ignored"},
		{"a network's router", "169.254.64.1:40000", "10.0.1.3:80", none,
			"outside 169.254.64.1 > web, ignored"},
	} {
		x := Sighting{Place: host, Device: "eth0", Kind: Received, Protocol: spec.TCP}
		x.Src, x.Dst = netip.MustParseAddrPort(tc.src), netip.MustParseAddrPort(tc.dst)
		tc.edit(&x)
		e, ours := newScene().Ends(Trail{x})
		got := fmt.Sprintf("%s %s > %s", e.Kind, e.Source, e.Destination)
		if e.From != "" {
			got += ", by " + e.From
		}
		if !ours {
			got += ", ignored"
		}
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestWatchedPortsAndPlaces(t *testing.T) {
	s := newScene()
	if got, want := s.Ports(), []uint16{80, 443, 8080, 8081, 9000, 5432, 5433}; !slices.Equal(got, want) {
		t.Errorf("the ports are %v, want %v", got, want)
	}
	var labels []string
	for _, place := range s.Places() {
		labels = append(labels, place.Label)
	}
	if want := []string{"host", "network app", "task db"}; !slices.Equal(labels, want) {
		t.Errorf("the places are %q, want %q", labels, want)
	}
}

func TestOverheard(t *testing.T) {
	local, other := netip.MustParseAddrPort("192.0.2.1:80"), netip.MustParseAddrPort("192.0.2.7:80")
	for name, tc := range map[string]struct {
		x    Sighting
		want bool
	}{
		"a forwarded packet":                  {Sighting{Dst: other}, false},
		"a frame for another machine":         {Sighting{Dst: other, Notes: Stray}, true},
		"our address with the wrong MAC":      {Sighting{Dst: local, Notes: Stray}, false},
		"a copy that tcpdump hasn't read":     {Sighting{Dst: local, Code: "QUEUE_PURGE"}, true},
		"a copy for which tcpdump lacks room": {Sighting{Dst: local, Code: "PACKET_SOCK_ERROR"}, true},
	} {
		if got := newScene().Overheard(tc.x); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
