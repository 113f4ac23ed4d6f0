package proxy

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

var ip = netip.MustParseAddr

// cluster has a service web with one route, and a replica on each of two nodes.
type cluster struct {
	view     spec.View
	assigned dataplane.Assignment
	web      spec.Service
}

func newCluster() *cluster {
	c := &cluster{web: spec.Service{ID: "s1", Ingress: "app", Spec: spec.ServiceSpec{Name: "web", Replicas: 2, Routes: []spec.Route{{Host: "a.test", Port: 80}}}}}
	c.view = spec.View{Self: "n1", Instance: "i", Underlay: spec.Underlay{Addr: ip("192.0.2.1")}, Peers: []spec.Peer{{ID: "n1"}, {ID: "n2"}},
		Networks: []spec.Network{{ID: "app", Name: "app", VNI: spec.MinVNI, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")}}}}
	for i := 1; i <= 2; i++ {
		node := fmt.Sprint("n", i)
		c.assigned.Nodes = append(c.assigned.Nodes, spec.Node{ID: node, Name: node, Addr: ip(fmt.Sprint("192.0.2.", i)), GossipPort: 7946})
		c.view.Endpoints = append(c.view.Endpoints, spec.Endpoint{Task: fmt.Sprint("t", i), Service: "s1", Network: "app", Node: node,
			State: spec.EndpointActive, Addrs: []netip.Addr{ip(fmt.Sprint("10.0.1.1", i))}})
	}
	return c
}

func (c *cluster) desire(was *desired) *desired {
	v, a := c.view, c.assigned
	v.Services, a.Services = []spec.Service{c.web}, []spec.Service{c.web}
	return desire(dataplane.Routing{View: &v, Assigned: &a, VIPs: vip.Desired(&v)}, was)
}

func (d *desired) text() string {
	settings := d.settings
	settings.Tasks = nil
	lines := []string{fmt.Sprintf("runs %t, secure %t", d.runs, d.secure), "sockets " + goldentest.Fields(d.sockets),
		goldentest.Fields(settings), fmt.Sprint("draining ", d.draining)}
	for _, id := range slices.Sorted(maps.Keys(d.services)) {
		s := d.services[id]
		plain := s.Service
		plain.Replicas = nil
		lines = append(lines, fmt.Sprint(goldentest.Fields(plain), " at ", s.out, " in ", goldentest.Fields(s.place)), goldentest.Fields(s.byName))
		for _, r := range s.Replicas {
			lines = append(lines, goldentest.Fields(r))
		}
	}
	return strings.Join(lines, "\n")
}

func TestDesiredRules(t *testing.T) {
	golden, base := goldentest.Open(t), newCluster().desire(nil)
	golden.Check("a route with two replicas", base.text())
	rule := func(name string, change func(c *cluster)) {
		c := newCluster()
		change(c)
		golden.Check(name, goldentest.Delta(base.text(), c.desire(base).text()))
	}
	rule("without routes no proxy runs", func(c *cluster) { c.web.Spec.Routes = nil })
	rule("nor on a node that the constraints leave out", func(c *cluster) { c.assigned.Proxy.Constraints = []string{"node.hostname==n2"} })
	rule("a drained node's proxy says so", func(c *cluster) { c.assigned.Nodes[0].Availability = spec.AvailabilityDrain })
	rule("a route without TLS needs no certificate", func(c *cluster) { c.web.Spec.Routes[0].HTTP = true })
	rule("a draining replica keeps its address, and its node hears of its requests", func(c *cluster) { c.view.Endpoints[1].State = spec.EndpointDraining })
	rule("a starting replica gets no request", func(c *cluster) { c.view.Endpoints[1].State = spec.EndpointStarting })
	rule("nor does one on a suspected node", func(c *cluster) { c.view.Peers[1].Liveness = spec.PeerSuspect })
	rule("one on a node that is away keeps its open requests", func(c *cluster) { c.view.Endpoints, c.view.Away = c.view.Endpoints[:1], c.view.Endpoints[1:] })
	rule("a canary has its share", func(c *cluster) { c.web.Canary = &spec.Canary{Tag: "2", Percent: 25} })
	rule("without the network there is no replica", func(c *cluster) { c.view.Networks = nil })
	rule("only rules for addresses and TCP admit clients", func(c *cluster) {
		c.web.Spec.AllowFrom = []string{"db", "192.0.2.0/24:80", "198.51.100.0/24:53/udp"}
	})
	rule("a network that denies admits none", func(c *cluster) { c.view.Networks[0].Policy = spec.PolicyDeny })
	floating := func(holder string) func(*cluster) {
		return func(c *cluster) {
			c.view.Addresses, c.view.Holders = []spec.Address{{ID: "a1", Name: "public", Addrs: []netip.Addr{ip("203.0.113.1")}}}, map[string]string{"a1": holder}
			c.web.Spec.Routes[0].Options = "address=public"
		}
	}
	rule("routes at a floating address leave the ports free elsewhere", floating("n1"))
	rule("an address that another node holds has left", floating("n2"))
}

// TestOldReplicasKeepTheirFormerPort: while an update moves a route to another port, replicas from before it are
// reached at the old one.
func TestOldReplicasKeepTheirFormerPort(t *testing.T) {
	c := newCluster()
	d := c.desire(nil)
	c.web.Spec.Routes = []spec.Route{{Host: "a.test", Port: 8080}}
	d = c.desire(d)
	c.view.Endpoints[1].Task = "t3"
	got := goldentest.Fields(c.desire(d).services["s1"].Replicas)
	if want := "[Replica{Task:t1 Addrs:[8080:10.0.1.11:8080 80:10.0.1.11:80] Former:[8080:80] Weight:1} Replica{Task:t3 Addrs:[8080:10.0.1.12:8080] Weight:1}]"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
