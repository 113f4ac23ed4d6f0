package multicast

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// Reads are the parts of a View that Desired looks at.
const Reads = spec.ChangedAll &^ (spec.ChangedStates | spec.ChangedDrains)

// State has the networks of a node that carry multicast.
type State struct {
	Networks []Network // by ID
}

// Network is one of them. An observed Network has only Netns and Fault.
type Network struct {
	Name, Netns string
	Node        int // this node's number
	Rate        int // packets that each task may send in a second
	Subnets     []netip.Prefix
	Tasks       []Task  // on this node
	Groups      []Group // by address
	// Admissions has the senders that each service of this node's members accepts, if rules apply.
	Admissions map[string]Admission

	Fault string // what differs in the kernel
}

// Task is a task on this node.
type Task struct {
	Device  string // the network's end of its veth pair
	Addrs   []netip.Addr
	Service string // key of Network.Admissions
}

// Group is a multicast group or a broadcast address that has members.
type Group struct {
	Addr  netip.Addr
	Tasks []string // devices of this node's members
	Nodes []int    // numbers of the other nodes with members
}

// Addresses whose members are all tasks.
var (
	allHosts4 = netip.MustParseAddr("224.0.0.1")
	allHosts6 = netip.MustParseAddr("ff02::1")
	// A program of mDNS asks just after its join, and gets its answers by multicast. Switches flood these groups, too
	// (RFC 4541, section 2.1.2).
	mDNS4 = netip.MustParseAddr("224.0.0.251")
	mDNS6 = netip.MustParseAddr("ff02::fb")
	// Broadcast reaches all tasks of a network, whatever their subnet.
	Broadcast = netip.MustParseAddr("255.255.255.255")
)

var solicitedNodes = netip.MustParsePrefix("ff02::1:ff00:0/104")

// Announced reports whether other nodes must learn that a task has joined a group. They needn't for the groups
// that the kernel joins by itself, and for those that never leave an interface.
func Announced(group netip.Addr) bool {
	return group.IsMulticast() && !group.Is4In6() && !group.IsInterfaceLocalMulticast() &&
		group != allHosts4 && group != allHosts6 && !solicitedNodes.Contains(group)
}

// groupsOf returns all groups and broadcast addresses at which an endpoint receives.
func groupsOf(n spec.Network, e *spec.Endpoint) (out []netip.Addr) {
	for _, subnet := range n.Subnets {
		if !slices.ContainsFunc(e.Addrs, subnet.Contains) {
			continue
		}
		is4 := subnet.Addr().Is4()
		if is4 {
			out = append(out, allHosts4, mDNS4, Broadcast, ipam.Last(subnet))
		} else {
			out = append(out, allHosts6, mDNS6)
		}
		for _, g := range e.Groups {
			if g.Is4() == is4 && Announced(g) {
				out = append(out, g)
			}
		}
	}
	return out
}

// endpointsOn returns the endpoints of a network. Those of this node have the service that the managers gave them.
func endpointsOn(v *spec.View, network string) (out []*spec.Endpoint) {
	all := v.AllEndpoints()
	for _, b := range v.Sandboxes {
		for _, a := range b.Attachments {
			if a.Network != network || len(a.Addrs) == 0 {
				continue
			}
			e := &spec.Endpoint{Task: b.Task, Service: cmp.Or(b.Service, a.Service), Addrs: a.Addrs, Node: v.Self}
			if announced := all.Find(b.Task, network, v.Self); announced != nil {
				e.Groups = announced.Groups
			}
			out = append(out, e)
		}
	}
	for _, e := range all.All() {
		if e.Network == network && e.Node != v.Self {
			out = append(out, e)
		}
	}
	return out
}

// Desired returns what a View asks of this node. An incomplete View asks for nothing, so that the tables of an
// earlier agent stay. They go with their namespaces.
func Desired(v *spec.View) (s State) {
	self, known := v.Peer(v.Self)
	if !v.Complete || !known {
		return s
	}
	for _, n := range v.Networks {
		if rate := n.MulticastRate(); rate > 0 {
			w := Network{Name: n.Name, Netns: spec.OverlayNetns(v.Instance, n), Node: self.Number, Rate: rate, Subnets: n.Subnets}
			w.fill(v, n)
			s.Networks = append(s.Networks, w)
		}
	}
	return s
}

func (w *Network) fill(v *spec.View, n spec.Network) {
	endpoints, groups := endpointsOn(v, n.ID), map[netip.Addr]*Group{}
	if len(endpoints) == 0 || endpoints[0].Node != v.Self {
		return // the node has the network only for a published port
	}
	rules := rulesOn(v, n)
	for _, e := range endpoints {
		device := reserved.Device(reserved.DevTask, e.Task)
		peer, _ := v.Peer(e.Node)
		if e.Node == v.Self {
			w.Tasks = append(w.Tasks, Task{Device: device, Addrs: e.Addrs, Service: e.Service})
		} else if peer.Number < 1 {
			continue
		}
		for _, addr := range groupsOf(n, e) {
			g := groups[addr]
			if g == nil {
				g = &Group{Addr: addr}
				groups[addr] = g
			}
			if e.Node == v.Self {
				g.Tasks = append(g.Tasks, device)
			} else {
				g.Nodes = append(g.Nodes, peer.Number)
			}
		}
	}
	for _, addr := range slices.SortedFunc(maps.Keys(groups), netip.Addr.Compare) {
		g := groups[addr]
		slices.Sort(g.Nodes)
		w.Groups = append(w.Groups, Group{Addr: addr, Tasks: slices.Compact(g.Tasks), Nodes: slices.Compact(g.Nodes)})
	}
	if rules != nil {
		w.Admissions = rules.admissions(w.Tasks, endpoints)
	}
}
