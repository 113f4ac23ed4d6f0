package ingress

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// Names and numbers in the kernel: see package reserved.
const (
	NetnsTable = reserved.TableIngress // nftables table, family ip, in the ovns
	// RouteProtocol marks our routes and rules. It is not the overlay's, which leaves what is
	// not its own alone.
	RouteProtocol = reserved.ProtoIngress
	// TableBase and a node's number is the routing table of replies to it.
	TableBase = reserved.TableReplies
	// RulePriority is of the rules that lead there.
	RulePriority = reserved.RuleReplies
	// MetricUnreachable is of the route that a VIP falls back to.
	MetricUnreachable = reserved.MetricUnreachable
)

// Object is one thing in the kernel, or a few that are meaningless without each
// other. Every implementation is a comparable struct. Netns is the name of the
// ovns it is in; those without are in the host's namespace. Fault is observed
// only: it says what is wrong though the object is there.
type Object interface {
	// Key identifies the object whatever its properties; it is comparable.
	Key() any
	// String describes it with its properties.
	String() string

	rank() int     // objects of a lower rank are needed by those of a higher
	place() string // namespace
	label() string // identifies it within its owner, for people
}

const (
	rankTable = iota
	rankSetting
	rankPart
	rankPort
)

// HostTable is the nftables table of the host's namespace, without elements,
// and the timeout of its idle connections.
type HostTable struct {
	Name string
	// Node is what servers see of clients that have no address of their own to
	// show: programs that call 127.0.0.1, tasks of this node, and ports
	// published with NAT. Zero: the host's end of the way out.
	Node  netip.Addr
	V6    bool
	Fault string
	// Floating adds the rules for floating addresses. Their outgoing connections avoid the ports that are
	// Taken, which is as in [SourcePorts].
	Floating bool
	Taken    string
}

// Localnet lets packets from 127.0.0.1 leave by a way out
// (net.ipv4.conf.DEV.route_localnet), where they get another source. It also
// lets the answers of VIPs pass the reverse path filter.
type Localnet struct{ Dev string }

// Route leads a VIP, or the Link of an Exit, to its network's ovns, and to nowhere while that is gone.
type Route struct {
	Addr netip.Addr
	Via  netip.Addr
	Dev  string
}

// Private keeps the host's programs from a VIP, but for published ports.
type Private struct{ Addr netip.Addr }

// Port is a published port: an element of the host's table.
type Port struct {
	Addr      netip.Addr // of the host; zero: all
	Published uint16
	Protocol  string
	To        netip.AddrPort
	NAT       bool
}

// Holder (observed only) is a program of the host that has a port, so that it
// can't be published here.
type Holder struct {
	Addr      netip.Addr // as in Port
	Published uint16
	Protocol  string
	V6        bool
	// At is the only address that the program has, of a port that is published at
	// all; zero: it has the port at each address where that is published.
	At netip.Addr
	By string // "nginx (pid 123)"
}

// Kept leaves a port at one address of the host to the program that has it there.
// It is wanted for each observed Holder with that address, and for the proxy at the addresses of routes.
type Kept struct {
	Addr      netip.Addr
	Published uint16
	Protocol  string
}

// Table is the nftables table of an ovns, without elements.
type Table struct {
	Netns   string
	Subnets string     // of the table's family, separated by spaces
	Out     netip.Addr // the ovns's address on its way out
	V6      bool
	Fault   string
	Egress  bool // it has the rules for egress addresses
}

// Node is another node as a place to send replies to: mark, zone, rule, route.
type Node struct {
	Netns  string
	Number int
	MTU    int // bytes, that packets to it may have; 0: the device's
	V6     bool
	Fault  string
}

// Entry lets the host's translated packets to To into the network.
type Entry struct {
	Netns    string
	Protocol string
	To       netip.AddrPort
}

// Local balances what the host sends to port Slot of the ovns over tasks of this
// node. Backends and Draining are sorted addresses, separated by spaces; without
// backends new connections are refused.
type Local struct {
	Netns              string
	Protocol           string
	Slot, Target       uint16
	Backends, Draining string
	V6                 bool
	Fault              string
}

type (
	hostTableKey struct{ v6 bool }
	localnetKey  struct{ dev string }
	routeKey     struct{ addr netip.Addr }
	privateKey   struct{ addr netip.Addr }
	portKey      struct {
		addr      netip.Addr
		published uint16
		protocol  string
		v6        bool
	}
	holderKey struct {
		portKey
		at netip.Addr
	}
	keptKey  struct{ portKey }
	tableKey struct {
		netns string
		v6    bool
	}
	nodeKey struct {
		netns  string
		number int
		v6     bool
	}
	entryKey struct {
		netns, protocol string
		to              netip.AddrPort
	}
	localKey struct {
		netns, protocol string
		slot            uint16
		v6              bool
	}
)

// Is6 tells whether an object is for IPv6: each family has tables, routes and rules of its own.
func Is6(o Object) bool {
	switch o := o.(type) {
	case HostTable:
		return o.V6
	case Steering:
		return o.V6
	case Route:
		return o.Addr.Is6()
	case Private:
		return o.Addr.Is6()
	case Port:
		return o.To.Addr().Is6()
	case Holder:
		return o.V6
	case Kept:
		return o.Addr.Is6()
	case Table:
		return o.V6
	case Node:
		return o.V6
	case Entry:
		return o.To.Addr().Is6()
	case Local:
		return o.V6
	case SourcePorts:
		return o.V6
	case Floating:
		return o.Addr.Is6()
	case Bound:
		return o.V6
	case Exit:
		return o.Addr.Is6()
	case Alias:
		return o.Link.Is6()
	case Direct:
		return o.Addr.Is6()
	}
	return false
}

// Key implements Object.
func (o HostTable) Key() any { return hostTableKey{o.V6} }

// Key implements Object.
func (o Localnet) Key() any { return localnetKey{o.Dev} }

// Key implements Object.
func (o Route) Key() any { return routeKey{o.Addr} }

// Key implements Object.
func (o Private) Key() any { return privateKey{o.Addr} }

// Key implements Object.
func (o Port) Key() any { return portKey{o.Addr, o.Published, o.Protocol, Is6(o)} }

// Key implements Object.
func (o Holder) Key() any { return holderKey{portKey{o.Addr, o.Published, o.Protocol, Is6(o)}, o.At} }

// Key implements Object.
func (o Kept) Key() any { return keptKey{portKey{o.Addr, o.Published, o.Protocol, Is6(o)}} }

// Key implements Object.
func (o Table) Key() any { return tableKey{o.Netns, o.V6} }

// Key implements Object.
func (o Node) Key() any { return nodeKey{o.Netns, o.Number, o.V6} }

// Key implements Object.
func (o Entry) Key() any { return entryKey{o.Netns, o.Protocol, o.To} }

// Key implements Object.
func (o Local) Key() any { return localKey{o.Netns, o.Protocol, o.Slot, o.V6} }

func (HostTable) rank() int { return rankTable }
func (Localnet) rank() int  { return rankSetting }
func (Route) rank() int     { return rankPart }
func (Private) rank() int   { return rankPart }
func (Port) rank() int      { return rankPort }
func (Holder) rank() int    { return rankPort }
func (Kept) rank() int      { return rankPart }
func (Table) rank() int     { return rankTable }
func (Node) rank() int      { return rankPart }
func (Entry) rank() int     { return rankPart }
func (Local) rank() int     { return rankPart }

func (HostTable) place() string { return "" }
func (Localnet) place() string  { return "" }
func (Route) place() string     { return "" }
func (Private) place() string   { return "" }
func (Port) place() string      { return "" }
func (Holder) place() string    { return "" }
func (Kept) place() string      { return "" }
func (o Table) place() string   { return o.Netns }
func (o Node) place() string    { return o.Netns }
func (o Entry) place() string   { return o.Netns }
func (o Local) place() string   { return o.Netns }

func (o HostTable) label() string { return "ingress table" + six(o.V6) }
func (o Localnet) label() string  { return "route_localnet of " + o.Dev }
func (o Route) label() string     { return "host route " + o.Addr.String() }
func (o Private) label() string   { return "private " + o.Addr.String() }
func (o Port) label() string      { return "port " + portName(o.Addr, o.Published, o.Protocol, Is6(o)) }
func (o Holder) label() string {
	return "publishing of port " + o.port()
}
func (o Kept) label() string {
	return "others' port " + portName(o.Addr, o.Published, o.Protocol, Is6(o))
}
func (o Table) label() string { return "ingress table" + six(o.V6) }
func (o Node) label() string  { return fmt.Sprintf("replies to node %d", o.Number) + six(o.V6) }
func (o Entry) label() string { return "entry " + o.To.String() + "/" + o.Protocol }
func (o Local) label() string {
	return fmt.Sprintf("local balancer %d/%s", o.Slot, o.Protocol) + six(o.V6)
}

func six(v6 bool) string {
	if v6 {
		return " for IPv6"
	}
	return ""
}

func portName(a netip.Addr, published uint16, protocol string, v6 bool) string {
	if !a.IsValid() && v6 {
		a = netip.IPv6Unspecified()
	}
	if a.IsValid() {
		return fmt.Sprintf("%s/%s", netip.AddrPortFrom(a, published), protocol)
	}
	return fmt.Sprintf("%d/%s", published, protocol)
}

func (o HostTable) String() string {
	s := "table " + o.Name + six(o.V6)
	if o.Node.IsValid() {
		s += ", this node is " + o.Node.String()
	}
	return s + fault(o.Fault)
}
func (o Localnet) String() string { return "route_localnet of " + o.Dev }
func (o Route) String() string {
	return fmt.Sprintf("host route %s via %s dev %s", o.Addr, o.Via, o.Dev)
}
func (o Private) String() string { return "private " + o.Addr.String() }
func (o Port) String() string {
	s := fmt.Sprintf("port %s to %s", portName(o.Addr, o.Published, o.Protocol, Is6(o)), o.To)
	if o.NAT {
		s += " with NAT"
	}
	return s
}
func (o Holder) String() string { return fmt.Sprintf("port %s is held by %s", o.port(), o.By) }
func (o Kept) String() string   { return o.label() }

// port names what the program has.
func (o Holder) port() string {
	if o.At.IsValid() {
		return portName(o.At, o.Published, o.Protocol, o.V6)
	}
	return portName(o.Addr, o.Published, o.Protocol, o.V6)
}

func (o Table) String() string {
	return fmt.Sprintf("table %s for %s, own address %s%s", NetnsTable, o.Subnets, o.Out, fault(o.Fault))
}
func (o Node) String() string {
	s := fmt.Sprintf("replies to node %d via %s", o.Number, spec.Router(o.Number, o.V6))
	if o.MTU != 0 {
		s += fmt.Sprintf(" mtu %d", o.MTU)
	}
	return s + fault(o.Fault)
}
func (o Entry) String() string { return o.label() }
func (o Local) String() string {
	s := fmt.Sprintf("%s to %s port %d", o.label(), cmp.Or(o.Backends, "nothing"), o.Target)
	if o.Draining != "" {
		s += ", draining " + o.Draining
	}
	return s + fault(o.Fault)
}

func fault(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}

// Addrs is the inverse of the lists in Local. What is no address is left out.
func Addrs(s string) []netip.Addr {
	var out []netip.Addr
	for f := range strings.FieldsSeq(s) {
		if a, err := netip.ParseAddr(f); err == nil {
			out = append(out, a)
		}
	}
	return out
}

// Prefixes is Table.Subnets as a list.
func (o Table) Prefixes() []netip.Prefix {
	var out []netip.Prefix
	for f := range strings.FieldsSeq(o.Subnets) {
		if p, err := netip.ParsePrefix(f); err == nil {
			out = append(out, p)
		}
	}
	return out
}

// NetnsOf returns the ovns that o is in; "" is the host's namespace.
func NetnsOf(o Object) string { return o.place() }

// Way is a network's way out on this node, as package overlay makes it.
type Way struct {
	ID      string // of the network
	Network string // name
	Netns   string
	Dev     string // the host's end
}

func (w Way) owner() objects.Owner {
	return objects.Owner{Kind: objects.Network, ID: w.ID, Name: w.Network}
}

// State is a set of objects: wanted ([Desired]) or observed
// ([Dataplane.Observe]). It is a value to read, never to change.
type State struct {
	// Complete (wanted only): what is not in this State does not exist and
	// may be removed from the kernel. See spec.View.Complete.
	Complete bool
	// Ways (wanted only) are the places to look for what is not wanted any
	// more: one for each network, by Netns.
	Ways []Way

	owners map[any]objects.Owner // wanted only, of ports
	lent   map[any]bool          // wanted only, ports for which Lent is true

	further map[further]bool // wanted only, see Keeps

	tasks map[string][]string // wanted only, see Tasks

	objects.Set[Object]
}

// Tasks returns the namespaces of this node's tasks on a network, by the network's namespace. A wanted State has
// them if the cluster has floating addresses.
func (s State) Tasks(netns string) []string { return s.tasks[netns] }

// Lent reports whether a wanted port is published whatever the host's programs listen at. It may lead to a
// container of another program: podman, for instance, holds the ports that it publishes itself. Or it is at a
// floating address, which is the cluster's: programs keep the port at the node's own addresses.
func (s State) Lent(p Port) bool { return s.lent[p.Key()] }

// further is a port's target on a network of its service that the port doesn't lead to.
type further struct {
	port any
	to   netip.AddrPort
}

// Keeps reports whether a wanted port keeps its connections to another target than its own. That is its service on
// another network, such as one that the service is leaving.
func (s State) Keeps(p Port, to netip.AddrPort) bool { return s.further[further{p.Key(), to}] }

// making is the order in which one object needs the other.
var making objects.Order[Object] = func(o Object) (rank int, place, text string) { return o.rank(), o.place(), o.String() }

// Equal tells whether two States have the same objects.
func (s State) Equal(o State) bool { return s.Alike(o.Set) }

// Objects lists the objects in the order of making.
func (s State) Objects() []Object { return s.Sorted(making) }

// owner tells whose object o is.
func (s State) owner(o Object) objects.Owner {
	switch x := o.(type) {
	case Port, Bound:
		if n, ok := s.owners[x.Key()]; ok {
			return n
		}
	case Holder:
		if n, ok := s.owners[x.Key().(holderKey).portKey]; ok {
			return n
		}
	case Kept:
		if n, ok := s.owners[portKey{published: x.Published, protocol: x.Protocol, v6: Is6(x)}]; ok {
			return n
		}
	}
	for _, w := range s.Ways {
		switch x := o.(type) {
		case Localnet:
			if x.Dev == w.Dev {
				return w.owner()
			}
		case Route:
			if x.Dev == w.Dev {
				return w.owner()
			}
		}
		if o.place() == w.Netns {
			return w.owner()
		}
	}
	return objects.Owner{Kind: objects.Node}
}

// String lists the objects by namespace, one a line, for people and tests.
func (s State) String() string {
	return making.Text(s.Objects(), func(place string) string { return cmp.Or(place, "host") })
}
