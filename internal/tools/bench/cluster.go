package main

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/plane/dns"
	"github.com/shoalnet/shoal/spec"
)

const (
	madeUpNodes    = 100
	madeUpReplicas = 5
)

var madeUpNetwork = spec.Network{ID: "appappappapp", Name: "app", Driver: spec.DriverOverlay, VNI: 4096, Version: 1,
	Subnets: []netip.Prefix{netip.MustParsePrefix("10.8.0.0/15")}, Gateways: []netip.Addr{netip.MustParseAddr("10.8.0.1")}}

// madeUp is a cluster as one node's data plane hears of it. The node has one task, and all replicas are on other nodes.
// It implements dataplane.Sources, dataplane.Verdicts and dataplane.Gossip.
type madeUp struct {
	here     dataplane.Here
	assigned atomic.Pointer[dataplane.Assignment]
	heard    atomic.Pointer[gossip.Snapshot]
	zone     *dns.Zone
	services int // made so far
}

func madeUpNode(i int) string { return fmt.Sprintf("node%08d", i) }

func madeUpNodeAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(1 + i)}) }

func madeUpAddr(n int) netip.Addr {
	n += 8<<16 + 3
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

// newMadeUp returns a cluster without services. netns is the namespace of the node's task.
func newMadeUp(netns string) *madeUp {
	c := &madeUp{zone: dns.NewZone(&spec.View{}, dns.ZoneOptions{}), here: dataplane.Here{
		Underlay: spec.Underlay{Addr: madeUpNodeAddr(0), VXLANPort: 4789}, Adopted: true,
		Sandboxes: []spec.Sandbox{{Task: "clientclient", Name: "client", Netns: netns,
			Attachments: []spec.Attachment{{Network: madeUpNetwork.ID, Addrs: []netip.Addr{madeUpAddr(-1)}}}}},
	}}
	a, heard := &dataplane.Assignment{Index: 1, Networks: []spec.Network{madeUpNetwork}}, &gossip.Snapshot{Rev: 1, Synced: true}
	for i := range madeUpNodes {
		n := spec.Node{ID: madeUpNode(i), Name: madeUpNode(i), Number: 1 + i, Addr: madeUpNodeAddr(i), Status: spec.NodeReady}
		a.Nodes = append(a.Nodes, n)
		heard.Members = append(heard.Members, gossip.Member{Peer: spec.Peer{ID: n.ID}, Epoch: 1})
	}
	a.Told(nil)
	c.assigned.Store(a)
	c.heard.Store(heard)
	return c
}

// grow prepares some more services. It returns the steps in which a node hears of them: from the managers, then of
// their starting replicas, and then that these are active.
func (c *madeUp) grow(by int) (steps []func()) {
	was := c.assigned.Load()
	var services []*spec.Service
	var replicas []spec.Endpoint
	for range by {
		i, first := c.services, c.services*(1+madeUpReplicas)
		c.services++
		s := &spec.Service{ID: spec.NewID(), Version: was.Index + 1,
			VIPs: []spec.VIPs{{Network: madeUpNetwork.ID, Addrs: []netip.Addr{madeUpAddr(first)}}},
			Spec: spec.ServiceSpec{Name: fmt.Sprintf("s%d", i), EndpointMode: spec.EndpointModeVIP,
				Networks: []spec.NetworkAttachment{{Network: madeUpNetwork.ID}}}}
		services = append(services, s)
		for slot := 1; slot <= madeUpReplicas; slot++ {
			replicas = append(replicas, spec.Endpoint{Task: spec.NewID(), TaskName: fmt.Sprintf("s%d.%d", i, slot), Service: s.ID,
				Slot: slot, Network: madeUpNetwork.ID, Addrs: []netip.Addr{madeUpAddr(first + slot)},
				Node: madeUpNode(1 + (i*madeUpReplicas+slot)%(madeUpNodes-1))})
		}
	}
	a := *was
	a.Index, a.Catalog = was.Index+1, was.Catalog.Edit(services, nil)
	steps = append(steps, func() { c.assigned.Store(&a) })
	heard := *c.heard.Load()
	for _, state := range []spec.EndpointState{spec.EndpointStarting, spec.EndpointActive} {
		var put []*spec.Endpoint
		for _, e := range replicas {
			e.State = state
			put = append(put, &e)
		}
		heard.Rev, heard.Roster = heard.Rev+1, heard.Roster.Edit(put, nil)
		next := heard
		steps = append(steps, func() { c.heard.Store(&next) })
	}
	return steps
}

func (c *madeUp) Here() dataplane.Here                        { return c.here }
func (c *madeUp) Assigned() *dataplane.Assignment             { return c.assigned.Load() }
func (*madeUp) Claims() func(spec.Endpoint) bool              { return nil }
func (*madeUp) Unsettled() []spec.Endpoint                    { return nil }
func (*madeUp) Dropped(spec.Endpoint)                         {}
func (*madeUp) Check(*spec.View)                              {}
func (*madeUp) Gone(context.Context, map[string][]netip.Addr) {}
func (c *madeUp) Snapshot() *gossip.Snapshot                  { return c.heard.Load() }
func (*madeUp) Changed() <-chan struct{}                      { return nil }
func (*madeUp) Recall()                                       {}
func (*madeUp) Applied(uint64)                                {}

func (c *madeUp) Names(v *spec.View, nodes []spec.Node) {
	c.zone = c.zone.Update(v, dns.ZoneOptions{Nodes: nodes})
}
