package state

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

var lanSubnet = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}

// lanCluster returns a cluster of three nodes with the network lan. The first two nodes have its parent.
func lanCluster(t *testing.T) (*cluster, []*simNode) {
	c := newCluster(t)
	ns := c.joinAll(3)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.containersOn()
	c.plug(ns[0], "eth0")
	c.plug(ns[1], "ens18")
	c.plug(ns[2], "wlan0")
	c.must(Command{CreateNetwork: &CreateNetwork{HostRoutes: lanSubnet, Network: spec.Network{
		ID: c.id("net"), Name: "lan", Driver: spec.DriverMacvlan, Subnets: lanSubnet,
		IPRanges: []netip.Prefix{netip.MustParsePrefix("192.0.2.192/29")}, Options: map[string]string{spec.OptParent: "eth0,ens18"},
	}}})
	return c, ns
}

func (c *cluster) plug(n *simNode, names ...string) {
	r := &ReportLAN{Node: n.id}
	for _, name := range names {
		r.Devices = append(r.Devices, spec.Device{Name: name})
	}
	c.must(Command{ReportLAN: r})
}

// taken has a task's node report its first address as another machine's, and returns the address that it has then.
func (c *cluster) taken(t spec.Task) netip.Addr {
	c.must(Command{ReportLAN: &ReportLAN{Node: t.Node, Devices: c.s.nodes[t.Node].devices,
		Taken: []TakenAddress{{t.ID, t.Attachments[0].Addrs[0]}}}})
	return c.s.tasks[t.ID].Attachments[0].Addrs[0]
}

// assignOnly gives tasks their nodes, which don't start them.
func (c *cluster) assignOnly(id string) spec.Task {
	for range 3 {
		c.plan()
		c.pass(1000)
	}
	all := c.s.services[id].tasks
	return all[len(all)-1].whole()
}

func TestReplicasFollowTheirParents(t *testing.T) {
	c, ns := lanCluster(t)
	v := c.service(svcSpec("web", 4, "lan"))
	c.settle()
	if len(v.VIPs) > 0 || !v.Stable {
		t.Errorf("virtual IPs %v, stable %t", v.VIPs, v.Stable)
	}
	c.wantSpread(v.ID, map[string]int{"n1": 2, "n2": 2})
	addrs := c.addrsBySlot(v.ID)
	c.plug(ns[0])
	c.settle()
	c.wantSpread(v.ID, map[string]int{"n2": 4})
	c.plug(ns[1])
	c.settle()
	c.wantSpread(v.ID, map[string]int{"n2": 4})
	c.wantAddrs(v.ID, addrs)
	c.checkReplay()
}

func TestTakenAddresses(t *testing.T) {
	c, _ := lanCluster(t)
	id := c.service(svcSpec("web", 1, "lan")).ID
	first := c.assignOnly(id)
	other := c.taken(first)
	if other == first.Attachments[0].Addrs[0] || c.inUse("lan") != 1 {
		t.Fatalf("the task has %s, and %d addresses are in use", other, c.inUse("lan"))
	}
	c.settle()
	if now := c.taken(c.live(id)[0]); now != other {
		t.Errorf("a running task got %s for %s", now, other)
	}
	c.down(c.nodes[first.Node])
	if next := c.assignOnly(id); next.ID == first.ID || c.taken(next) != other {
		t.Errorf("the successor has %v, want %s: its predecessor may be who answers", next.Attachments, other)
	}

	chosen := svcSpec("dns", 1, "lan")
	choose("192.0.2.53")(&chosen)
	if got := c.taken(c.assignOnly(c.service(chosen).ID)); got.String() != "192.0.2.53" {
		t.Errorf("a chosen address became %s", got)
	}
	c.checkReplay()
}

func TestConfigsOfNodes(t *testing.T) {
	c, ns := lanCluster(t)
	add := func(n *simNode, subnet, within, parent string) error {
		config := spec.NetworkConfig{Subnets: []netip.Prefix{netip.MustParsePrefix(subnet)},
			IPRanges: []netip.Prefix{netip.MustParsePrefix(within)}, Options: map[string]string{spec.OptParent: parent}}
		return c.apply(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: "cfg", Node: n.id,
			Configs: map[string]spec.NetworkConfig{n.id: config}}}}).Err
	}
	if err := add(ns[0], "192.0.2.0/24", "192.0.2.16/31", "eth0.20"); err != nil {
		t.Fatal(err)
	}
	c.must(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: "from", Driver: spec.DriverIPVLAN,
		ConfigFrom: "cfg"}}})
	id := c.service(svcSpec("web", 4, "from")).ID
	c.settle()
	for want, err := range map[string]error{
		"exists already":       add(ns[0], "192.0.2.0/24", "192.0.2.16/31", "eth0"),
		"has other subnets":    add(ns[2], "198.51.100.0/24", "198.51.100.0/30", "wlan0"),
		"lan also gives out":   add(ns[2], "192.0.2.0/24", "192.0.2.192/26", "wlan0"),
		"is no name of":        add(ns[2], "192.0.2.0/24", "192.0.2.32/31", "../x"),
		"is used by network":   c.apply(Command{RemoveNetwork: &RemoveNetwork{Ref: "cfg"}}).Err,
		"cfg only has setting": c.tryChange(id, func(sp *spec.ServiceSpec) { sp.Networks[0].Network = "cfg" }),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := add(ns[2], "192.0.2.0/24", "192.0.2.32/31", "wlan0"); err != nil {
		t.Fatal(err)
	}
	c.settle()
	c.wantSpread(id, map[string]int{"n1": 2, "n3": 2})
	if c.inUse("from") != 4 {
		t.Errorf("%d addresses are in use", c.inUse("from"))
	}
	// A worker's call names its node, and must remove nothing else.
	if err := c.apply(Command{RemoveNetwork: &RemoveNetwork{Ref: "lan", Node: ns[2].id}}).Err; !errors.As(err, new(*NotFoundError)) {
		t.Errorf("a node removes another network: %v", err)
	}
	c.checkReplay()
}
