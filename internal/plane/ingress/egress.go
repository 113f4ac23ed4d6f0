package ingress

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// EgressOwner is the kind of owner of the rules that bind a task to its egress address. The ID is the task's.
const EgressOwner objects.Kind = "egress of task"

// Bound keeps a task's connections to the outside from leaving a network with another source than Addr.
type Bound struct {
	Netns string
	Dev   string // the network's end of the task's veth pair
	V6    bool
	// Addr is the floating address, and Link is that of its Exit. Without them, connections are refused.
	Addr, Link netip.Addr
	// Via is the number of the holder, or 0 for this node. It is NoHolder while connections are refused.
	Via int
	// Keepers lists the values of Via whose connections can go on; empty: that isn't known yet.
	Keepers   string
	Task      netip.Addr // the task's address
	TaskNetns string
	Fault     string
}

// NoHolder is the Via of a task that can't connect to the outside.
const NoHolder = -1

// Exit lets a network's namespace pass on what tasks of other nodes send with a floating address.
type Exit struct {
	Netns string
	Addr  netip.Addr
	// Link stands for Addr on the egress link. It tells the host the address, and where the replies go.
	Link netip.Addr
}

// Alias has the host give the floating address Addr to what comes from an Exit's Link.
type Alias struct{ Link, Addr netip.Addr }

// Direct is a node's address. It is inside of the cluster, so Bound tasks reach it like all others.
type Direct struct {
	Netns string
	Addr  netip.Addr
}

type (
	boundKey struct {
		netns, dev string
		v6         bool
	}
	exitKey struct {
		netns string
		addr  netip.Addr
	}
	aliasKey  struct{ link netip.Addr }
	directKey Direct
)

// Key implements Object.
func (o Bound) Key() any { return boundKey{o.Netns, o.Dev, o.V6} }

// Key implements Object.
func (o Exit) Key() any { return exitKey{o.Netns, o.Addr} }

// Key implements Object.
func (o Alias) Key() any { return aliasKey{o.Link} }

// Key implements Object.
func (o Direct) Key() any { return directKey(o) }

func (Bound) rank() int  { return rankPort }
func (Exit) rank() int   { return rankPart }
func (Alias) rank() int  { return rankPart }
func (Direct) rank() int { return rankPart }

func (o Bound) place() string  { return o.Netns }
func (o Exit) place() string   { return o.Netns }
func (Alias) place() string    { return "" }
func (o Direct) place() string { return o.Netns }

func (o Bound) label() string  { return "source address of " + o.Dev + six(o.V6) }
func (o Exit) label() string   { return "egress with " + o.Addr.String() }
func (o Alias) label() string  { return "egress from " + o.Link.String() }
func (o Direct) label() string { return "direct way to " + o.Addr.String() }

// String implements Object.
func (o Bound) String() string {
	if o.Via == NoHolder {
		return o.label() + " is none" + fault(o.Fault)
	}
	return fmt.Sprintf("%s is %s at node %d, kept by [%s]%s", o.label(), o.Addr, o.Via, o.Keepers, fault(o.Fault))
}

// String implements Object.
func (o Exit) String() string { return o.label() + " as " + o.Link.String() }

// String implements Object.
func (o Alias) String() string { return o.label() + " with " + o.Addr.String() }

// String implements Object.
func (o Direct) String() string { return o.label() }

// link derives an Exit's Link from the IDs, so that it is the same after each restart and change.
func link(address, network string, v6 bool) netip.Addr {
	p, sum := reserved.EgressLinks, sha256.Sum256([]byte(address+" "+network))
	if v6 {
		p = reserved.EgressLinks6
	}
	b := p.Addr().AsSlice()
	copy(b[p.Bits()/8:], sum[:])
	a, _ := netip.AddrFromSlice(b)
	return a
}

// egress adds the ways out of the services that have an egress address, and binds their tasks to them.
func (b *builder) egress() {
	for _, s := range b.services {
		for _, id := range s.Ingresses() {
			if s.Spec.Egress != "" && b.nets[id] != nil {
				b.exits(b.nets[id], b.address(s.Spec.Egress))
			}
		}
	}
	for _, sb := range b.v.Sandboxes {
		if sb.Egress == "" {
			continue
		}
		// A task can send by each of its networks, not only by that of its default route.
		for _, at := range sb.Attachments {
			for _, addr := range at.Addrs {
				if n := b.nets[at.Network]; n != nil && !n.Internal && n.Contains(addr) {
					b.bind(sb, n, addr)
				}
			}
		}
	}
}

// exits prepares this node to hold an address for the tasks of a network.
func (b *builder) exits(n *network, a spec.Address) {
	for _, addr := range a.Addrs {
		v6 := addr.Is6()
		o := Alias{Link: link(a.ID, n.ID, v6), Addr: addr}
		if v6 && !n.Has6() || b.Get(o.Key()) != nil {
			continue // also if two hashes collide: the second address is refused, and never mistaken for the first
		}
		if own := b.v.Translated[a.ID]; own.IsValid() && own.Is6() == v6 {
			o.Addr = own
		}
		b.Add(o)
		b.Add(Route{Addr: o.Link, Via: n.out[v6], Dev: n.dev})
		b.Add(Exit{Netns: n.ns, Addr: addr, Link: o.Link})
		b.egressTable(n, v6)
		b.nodes(n, v6)
	}
}

func (b *builder) egressTable(n *network, v6 bool) {
	t := b.table(n, v6)
	t.Egress = true
	b.Add(t)
}

// bind adds the Bound of one address of a task.
func (b *builder) bind(sb spec.Sandbox, n *network, addr netip.Addr) {
	v6, a := addr.Is6(), b.address(sb.Egress)
	o := Bound{Netns: n.ns, Dev: devName(reserved.DevTask, sb.Task), V6: v6, Via: NoHolder, Task: addr, TaskNetns: sb.Netns}
	// A service that was removed has no Exit on the holder any more, while its tasks stop.
	if exit, ok := b.Get(Exit{Netns: n.ns, Addr: addrOf(a, v6)}.Key()).(Exit); ok {
		o.Addr, o.Link = exit.Addr, exit.Link
		chain, held := b.holders(a.ID)
		if i := slices.Index(chain, b.self.Number); i >= 0 {
			chain[i] = 0
		}
		if held && (chain[0] == 0 || n.Driver != spec.DriverBridge) {
			o.Via, o.Keepers = chain[0], joinNumbers(chain)
		}
	}
	b.Add(o)
	b.owners[o.Key()] = objects.Owner{Kind: EgressOwner, ID: sb.Task, Name: sb.Name}
	b.egressTable(n, v6)
	if k := (tableKey{n.ns, v6}); !b.direct[k] {
		b.direct[k] = true
		b.directs(n, v6)
	}
}

// directs adds the nodes' addresses of one family.
func (b *builder) directs(n *network, v6 bool) {
	add := func(a netip.Addr) {
		if a.IsValid() && a.Is6() == v6 && !a.IsUnspecified() {
			b.Add(Direct{Netns: n.ns, Addr: a})
		}
	}
	for _, p := range b.v.Peers {
		add(p.Addr)
	}
	for _, at := range b.v.Agents {
		add(at.Addr())
	}
}
