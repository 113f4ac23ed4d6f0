package ingress

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// RelayDev is the host's VXLAN device on which nodes pass packets for floating addresses to each other.
const RelayDev = reserved.DevRelay

// Floating describes what this node does with packets for one IP address of a floating address.
type Floating struct {
	Addr netip.Addr
	// Serves is set on the holder and the former holders. They take packets even without the address.
	Serves bool
	// First and Next are the numbers of the nodes that get the packets of connections that are unknown here; 0: they
	// are reset. First gets those from clients, and Next those that another node has handed on.
	First, Next int
	// Witness is the number of the node that remembers this node's connections; 0: there is none.
	Witness int
	// Keepers lists the numbers of the nodes whose connections can go on, the holder first; empty: there is no holder.
	Keepers string
	Fault   string
}

// Relay is the device RelayDev, with its addresses and routes.
type Relay struct {
	Number    int // of this node
	VNI       uint32
	Local     netip.Addr // source of its packets; zero: that of the route
	Port      int        // UDP
	V6        bool       // it carries IPv6, too
	NoOffload bool       // see spec.Underlay
	Fault     string
}

// Hop is another node as a neighbour on the Relay.
type Hop struct {
	Number int
	Copies bool       // it gets copies of packets, as a witness, and not the packets themselves
	To     netip.Addr // where VXLAN packets for it go
	V6     bool       // as in Relay
	Fault  string
}

type (
	floatingKey struct{ addr netip.Addr }
	relayKey    struct{}
	hopKey      struct {
		number int
		copies bool
	}
)

// Key implements Object.
func (o Floating) Key() any { return floatingKey{o.Addr} }

// Key implements Object.
func (Relay) Key() any { return relayKey{} }

// Key implements Object.
func (o Hop) Key() any { return hopKey{o.Number, o.Copies} }

func (Floating) rank() int { return rankPort }
func (Relay) rank() int    { return rankSetting }
func (Hop) rank() int      { return rankPart }

func (Floating) place() string { return "" }
func (Relay) place() string    { return "" }
func (Hop) place() string      { return "" }

func (o Floating) label() string { return "rules of floating address " + o.Addr.String() }
func (Relay) label() string      { return "device " + RelayDev }
func (o Hop) label() string {
	if o.Copies {
		return fmt.Sprintf("copies to node %d", o.Number)
	}
	return fmt.Sprintf("relay to node %d", o.Number)
}

// String implements Object.
func (o Floating) String() string {
	return fmt.Sprintf("%s, served %t, first node %d, next %d, witness %d, kept by [%s]%s",
		o.label(), o.Serves, o.First, o.Next, o.Witness, o.Keepers, fault(o.Fault))
}

// String implements Object.
func (o Relay) String() string {
	return fmt.Sprintf("%s vxlan %d port %d%s", o.label(), o.VNI, o.Port, fault(o.Fault))
}

// String implements Object.
func (o Hop) String() string { return fmt.Sprintf("%s at %s%s", o.label(), o.To, fault(o.Fault)) }

// Numbers returns the numbers of a list of Keepers.
func Numbers(keepers string) (out []int) {
	for text := range strings.FieldsSeq(keepers) {
		if n, err := strconv.Atoi(text); err == nil {
			out = append(out, n)
		}
	}
	return out
}

// routable reports whether packets can be sent to a node.
func routable(p spec.Peer) bool { return p.Routed() && p.Number >= 1 && p.Number <= spec.MaxNodes }

// holders returns the numbers of an address's holder and its former holders, newest first. held tells
// whether there is a holder.
func (b *builder) holders(id string) (numbers []int, held bool) {
	for i, node := range append([]string{b.v.Holders[id]}, b.v.Former[id]...) {
		if p, ok := b.v.Peer(node); ok && routable(p) && !slices.Contains(numbers, p.Number) {
			numbers, held = append(numbers, p.Number), held || i == 0
		}
	}
	return numbers, held
}

func joinNumbers(numbers []int) string { return strings.Trim(fmt.Sprint(numbers), "[]") }

// relays returns the other nodes that have a Relay, by number; nil if this node can have none.
func (b *builder) relays() map[int]spec.Peer {
	encrypted := b.v.RelayNetwork().Encrypted
	if !b.v.Underlay.Addr.IsValid() || encrypted && b.v.Underlay.EncryptionPort == 0 {
		return nil
	}
	out := map[int]spec.Peer{}
	for _, p := range b.v.Peers {
		reached := p.ID != b.v.Self && routable(p) && p.Addr.BitLen() == b.v.Underlay.Addr.BitLen()
		if reached && (!encrypted || b.v.Encrypts(p)) {
			out[p.Number] = p
		}
	}
	return out
}

// witness returns the node that follows this one by number; 0: there is none. It prefers nodes that answer.
func (b *builder) witness(relays map[int]spec.Peer) (number int) {
	after := func(n int) int { return (n - b.self.Number + spec.MaxNodes) % spec.MaxNodes }
	for n, p := range relays {
		if number == 0 || cmp.Or(cmp.Compare(p.Liveness, relays[number].Liveness), after(n)-after(number)) < 0 {
			number = n
		}
	}
	return number
}

// floating adds what the host needs for floating addresses. Nothing of it depends on whether the node has an
// address at the moment, so it is in place before the node takes one.
func (b *builder) floating() {
	if len(b.v.Addresses) == 0 || len(b.nets) == 0 {
		return
	}
	b.tasks = map[string][]string{}
	for _, sb := range b.v.Sandboxes {
		for _, at := range sb.Attachments {
			if n := b.nets[at.Network]; n != nil {
				b.tasks[n.ns] = append(b.tasks[n.ns], sb.Netns)
			}
		}
	}
	relays, network := b.relays(), b.v.RelayNetwork()
	witness := b.witness(relays)
	v6 := slices.ContainsFunc(b.v.Addresses, func(a spec.Address) bool { return addrOf(a, true).IsValid() })
	if relays != nil {
		o := Relay{Number: b.self.Number, VNI: network.WireVNI(), Port: b.v.Underlay.VXLANPort, V6: v6}
		if !network.Encrypted {
			o.Local, o.NoOffload = b.v.Underlay.Addr, b.v.Underlay.NoOffload
		}
		b.Add(o)
	}
	hop := func(number int, copies bool) int {
		p, ok := relays[number]
		if ok {
			b.Add(Hop{Number: number, Copies: copies, To: b.v.Reach(network, p), V6: v6})
		}
		return p.Number
	}
	for _, a := range b.v.Addresses {
		chain, held := b.holders(a.ID)
		at := slices.Index(chain, b.self.Number)
		o := Floating{Serves: at >= 0, Witness: hop(witness, true)}
		if o.Serves && at+1 < len(chain) {
			o.Next = hop(chain[at+1], false)
		}
		// All other nodes point at the head of the chain. So the next holder has the right rule already.
		if o.First = o.Next; at != 0 && len(chain) > 0 {
			o.First = hop(chain[0], false)
		}
		if held {
			o.Keepers = joinNumbers(b.keepers(a, chain))
		}
		for _, o.Addr = range a.Addrs {
			b.Add(o)
			t := b.hostTable(o.Addr.Is6())
			t.Floating = true
			if taken, ok := b.Get(SourcePorts{V6: t.V6}.Key()).(SourcePorts); ok {
				t.Taken = taken.Taken
			}
			b.Add(t)
		}
	}
}

// keepers returns the nodes that can have connections of clients at an address. If a routing daemon announces
// it, these are all nodes that answer.
func (b *builder) keepers(a spec.Address, chain []int) []int {
	if a.Announce != spec.AnnounceRoute {
		return chain
	}
	out := slices.Clone(chain)
	for _, p := range b.v.Peers {
		if routable(p) && !slices.Contains(chain, p.Number) {
			out = append(out, p.Number)
		}
	}
	return out
}

// addrOf returns a floating address's IP address of one family; zero: it has none.
func addrOf(a spec.Address, v6 bool) netip.Addr {
	if i := slices.IndexFunc(a.Addrs, func(x netip.Addr) bool { return x.Is6() == v6 }); i >= 0 {
		return a.Addrs[i]
	}
	return netip.Addr{}
}

// address returns a floating address by its name; the zero Address if there is none.
func (b *builder) address(name string) spec.Address {
	a, _ := b.v.AddressNamed(name)
	return a
}
