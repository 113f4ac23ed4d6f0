package nft

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// leadTo applies a View with a second network, "new", that has no replicas. The service's ports lead to the first of
// the given networks.
func (n *node) leadTo(service string, networks ...string) {
	n.l.t.Helper()
	addr := netip.MustParseAddr
	v := n.view()
	v.Networks = append(v.Networks, spec.Network{ID: "new", Name: "new", Driver: spec.DriverOverlay, VNI: spec.MinVNI + 8,
		Subnets:  []netip.Prefix{netip.MustParsePrefix("10.92.2.0/24"), netip.MustParsePrefix("fd92:2::/64")},
		Gateways: []netip.Addr{addr("10.92.2.1"), addr("fd92:2::1")}})
	old := v.Services[0]
	old.Ports = []spec.Port{{Published: publishedNAT, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}}
	s := &v.Services[0]
	s.Spec.Networks = append(slices.Clip(s.Spec.Networks), spec.NetworkAttachment{Network: "new"})
	s.VIPs = append(slices.Clip(s.VIPs), spec.VIPs{Network: "new", Addrs: []netip.Addr{addr("10.92.2.2"), addr("fd92:2::2")}})
	s.Ingress, s.MoreIngress = networks[0], networks[1:]
	if service != webID { // the old service keeps its virtual IP, and another port
		s.ID, s.Spec.Name, s.VIPs, s.Spec.Networks, s.Ports = service, service, s.VIPs[1:], s.Spec.Networks[1:], s.Ports[:1]
		v.Services = append(v.Services, old)
	}
	v.Sort()
	converge(n.l.t, overlay.NewTarget(n.overlay), overlay.Desired(v))
	converge(n.l.t, vip.Target{Dataplane: n.vip}, vip.Desired(v))
	converge(n.l.t, ingress.Target{Dataplane: n.ingress}, ingress.Desired(v))
}

// TestMovedPort: connections continue while their service is still on the network that their port has left.
func TestMovedPort(t *testing.T) {
	each(t, func(t *testing.T, l *lab) {
		l.replicas(2)
		n := l.nodes[0]
		connect := func() (conns []*tcpConn) {
			for _, at := range []netip.Addr{n.addr, n.addr6} {
				c, err := open(l.client, 0, at.String(), published)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = c.Close() })
				conns = append(conns, c)
			}
			return conns
		}
		forgotten := func(when string) {
			all := run(t, "ip netns exec %s conntrack -L -p tcp --dport %d", n.ns, published)
			if strings.Contains(all, vip4.String()) || strings.Contains(all, vip6.String()) {
				t.Errorf("%s, connections still lead to the old virtual IP:\n%s", when, all)
			}
		}

		conns := connect()
		n.leadTo(webID, "new", appID)
		for _, c := range conns {
			if err := c.echo("moved"); err != nil {
				t.Errorf("from %s, after the port has moved: %v", c.client, err)
			}
		}
		n.leadTo(webID, "new")
		forgotten("after the service has left")

		n.leadTo(webID, appID)
		connect()
		n.leadTo("other", "new")
		forgotten("after another service has got the port")
	})
}
