package state

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func (c *cluster) createAddress(name string, ips ...string) error {
	a := spec.Address{ID: c.id("address"), Name: name}
	for _, ip := range ips {
		a.Addrs = append(a.Addrs, netip.MustParseAddr(ip))
	}
	return c.changeAddress(ChangeAddress{Create: &a})
}

func (c *cluster) changeAddress(change ChangeAddress) error {
	return c.apply(Command{ChangeAddress: &change}).Err
}

// withAddresses returns a cluster of three nodes with the addresses public and second.
func withAddresses(t *testing.T) (*cluster, []*simNode) {
	t.Helper()
	c := newCluster(t)
	nodes := c.joinAll(3)
	for _, n := range c.s.Nodes() {
		n.Level = Level
		c.must(Command{UpsertNode: &UpsertNode{Node: n}})
	}
	err := errors.Join(c.createAddress("public", "2001:db8::100", "198.51.100.100"), c.createAddress("second", "198.51.100.101"))
	if err != nil {
		t.Fatal(err)
	}
	return c, nodes
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if text == "" && err != nil || text != "" && (err == nil || !strings.Contains(err.Error(), text)) {
		t.Errorf("error %v, want %q", err, text)
	}
}

func TestAddressesReachAllNodesAndSnapshots(t *testing.T) {
	c, _ := withAddresses(t)
	if !c.s.Effect().All {
		t.Error("a new address doesn't wake all nodes")
	}
	restored, err := Restore(c.snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range restored.Nodes() {
		a, _ := restored.AssignmentFor(n.ID)
		if len(a.Addresses) != 2 || !reflect.DeepEqual(a.Addresses, c.s.Addresses()) {
			t.Errorf("%s gets %+v", n.Name, a.Addresses)
		}
	}
	if a, _ := c.s.Address("public"); a.Announce != spec.AnnounceARP || !a.Addrs[0].Is4() {
		t.Errorf("public is %+v", a)
	}
}

func TestAddressMustBeFree(t *testing.T) {
	c, _ := withAddresses(t)
	c.network("app", "10.9.0.0/24")
	for _, tc := range []struct{ name, ips, want string }{
		{"PUBLIC", "198.51.100.7", "address public exists already"},
		{"x", "198.51.100.101", "is the floating address second"},
		{"x", c.s.Nodes()[0].Addr.String(), "the address of node"},
		{"x", "10.9.0.7", "in the subnet of network app"},
		{"x", "198.51.100.7 198.51.100.8", "one of IPv4 and one of IPv6"},
		{"x", "", "0 IP addresses"},
		{"x", "127.0.0.2", "unicast"},
		{"x", "fe80::1", "unicast"},
		{"x", "240.83.0.1", "unicast"},
		{"x", "::ffff:198.51.100.7", "unicast"},
		{"7up", "198.51.100.7", "begin it with a letter"},
	} {
		wantRefusal(t, c.createAddress(tc.name, strings.Fields(tc.ips)...), tc.want)
	}
	over := spec.Network{ID: c.id("net"), Name: "over", Subnets: []netip.Prefix{netip.MustParsePrefix("198.51.100.96/28")}}
	wantRefusal(t, c.apply(Command{CreateNetwork: &CreateNetwork{Network: over}}).Err, "floating address")
	for i := len(c.s.Addresses()); i < spec.MaxAddresses; i++ {
		wantRefusal(t, c.createAddress(fmt.Sprint("a", i), fmt.Sprintf("203.0.113.%d", i)), "")
	}
	wantRefusal(t, c.createAddress("x", "198.51.100.7"), "which is the limit")
}

func TestAddressKeepsANodeThatMayHoldIt(t *testing.T) {
	c, _ := withAddresses(t)
	update := func(constraint string) error {
		return c.changeAddress(ChangeAddress{Ref: "public", Update: &spec.Address{Constraints: []string{constraint}}})
	}
	wantRefusal(t, update("node.labels.edge==yes"), "meets node.labels.edge==yes, so nobody would hold it")
	if a, _ := c.s.Address("public"); len(a.Constraints) > 0 {
		t.Errorf("the refused constraints are stored: %v", a.Constraints)
	}
	wantRefusal(t, update("node.hostname=="+c.s.Nodes()[1].Name), "")
}

func TestPortsAtFloatingAddresses(t *testing.T) {
	c, _ := withAddresses(t)
	at := func(where string) func(*spec.ServiceSpec) {
		p := spec.Port{Published: 993, Target: 993, Protocol: spec.TCP, Mode: spec.PortIngress}
		if p.Addr, _ = netip.ParseAddr(where); !p.Addr.IsValid() {
			p.Floating = where
		}
		return publishing(p)
	}
	for _, tc := range []struct{ service, where, want string }{
		{"a", "public", ""},
		{"b", "second", ""},
		{"c", "public", "published by service a"},
		{"c", "2001:db8::100", "published by service a"},
		{"c", "", "published by service a"},
		{"c", "third", "there is no floating address third"},
		{"c", "127.0.0.1", ""},
	} {
		wantRefusal(t, c.respecify(tc.service, at(tc.where)), tc.want)
	}
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", Remove: true}), "in use by service a")
	c.mustRespecify("a", publishing())
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", Remove: true}), "")
	wantRefusal(t, c.apply(Command{UpdateService: &UpdateService{Ref: "a", Rollback: true}}).Err, "no floating address public")

	old := c.s.Nodes()[2]
	old.Level = levels.V0_2
	c.must(Command{UpsertNode: &UpsertNode{Node: old}})
	wantRefusal(t, c.respecify("b", func(sp *spec.ServiceSpec) { sp.Replicas++ }), "")
	wantRefusal(t, c.respecify("b", func(sp *spec.ServiceSpec) { sp.Ports[0].Published++ }), "upgrade or remove that node")
}

func TestEgressNeedsAWayOut(t *testing.T) {
	c, _ := withAddresses(t)
	egress := func(sp *spec.ServiceSpec) { sp.Egress = "public" }
	inner := c.net("inner", func(n *spec.Network) { n.Internal = true })
	wantRefusal(t, c.respecify("a", egress, func(sp *spec.ServiceSpec) {
		sp.Networks = []spec.NetworkAttachment{{Network: inner.ID}}
	}), "not internal")
	c.mustRespecify("a", egress)
	for _, n := range c.s.Nodes() {
		if a, _ := c.s.AssignmentFor(n.ID); len(a.Services) != 1 || a.Services[0].Ingress == "" {
			t.Errorf("%s could become the holder, and lacks the service: %+v", n.Name, a.Services)
		}
	}
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", Remove: true}), "in use by service a")
}

func TestMoveAddress(t *testing.T) {
	c, nodes := withAddresses(t)
	names := c.s.Nodes()
	c.avail(nodes[1], spec.AvailabilityDrain)
	c.down(nodes[2])
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", MoveTo: names[1].Name}), "it is drained")
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", MoveTo: names[2].Name}), "it is down")
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", MoveTo: names[0].Name}), "")
	a, _ := c.s.Address("public")
	if a.MoveTo != names[0].ID || a.Moves != 1 {
		t.Errorf("after a move: %+v", a)
	}
	c.avail(nodes[1], spec.AvailabilityActive)
	next := &spec.Address{Constraints: []string{"node.hostname==" + names[1].Name}}
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", Version: a.Version - 1, Update: next}), "in the meantime")
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", Version: a.Version, Update: next}), "")
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", MoveTo: names[0].Name}), next.Constraints[0])
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", Update: &spec.Address{Announce: spec.AnnounceRoute}}), "")
	wantRefusal(t, c.changeAddress(ChangeAddress{Ref: "public", MoveTo: names[0].Name}), "every healthy node has it")
}
