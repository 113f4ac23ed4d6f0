package mesh

import (
	"cmp"
	"context"
	"crypto/cipher"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
)

// bench is one Engine, node 1, whose other ends a test plays. It runs in virtual time and in one goroutine, and notes
// all that the Engine asks of its Machine.
type bench struct {
	*testing.T
	e      *Engine
	golden *goldentest.File
	ends   map[endKey]end // that answer pings
	later  []event
	dial   func(to netip.AddrPort) (Link, error) // nil: a dial never ends
	tickAt time.Time

	since time.Time // the last check
	log   map[string][]time.Duration
	last  note // that the Engine has sent
}

type endKey struct {
	number uint16
	at     wayKey
}

// end says how a node answers on one way.
type end struct {
	via   uint16
	rtt   time.Duration // 0: 10 ms
	flags noteFlags
	seen  netip.AddrPort // this node's address there; zero: outside
	mtu   int            // 0: any
	addrs []netip.AddrPort
}

type event struct {
	at time.Time
	do func()
}

var (
	inside  = netip.MustParseAddrPort("192.168.1.1:2377")
	outside = netip.MustParseAddrPort("198.51.100.1:2377")
)

// at returns the public address of a node.
func at(number int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{203, 0, 113, byte(number)}), port)
}

func from(addr netip.AddrPort) Place { return Place{Addr: addr, Local: inside.Addr()} }

// node returns a node with its public address. All other nodes share a key, so that one cipher serves.
func node(number int) Node {
	return Node{Number: number, Key: otherKey, Endpoints: []netip.AddrPort{at(number)}}
}

func relayNode(number int) Node {
	n := node(number)
	n.Relay = true
	return n
}

var (
	benchSelf = Self{Cluster: "c", Number: 1, Key: Key{1: 1}, Port: port}
	otherKey  = Key{1: 2}.Public()
	theirs    = func() cipher.AEAD {
		c, _ := pairCipher(Self{Cluster: "c", Key: Key{1: 2}}, benchSelf.Key.Public())
		return c
	}()
)

// benches runs a test with a function that returns a new bench behind a NAT.
func benches(t *testing.T, test func(fresh func(nodes ...Node) *bench)) {
	golden := goldentest.Open(t)
	bubbletest.Run(t, func(t *testing.T) {
		test(func(nodes ...Node) *bench {
			b := &bench{T: t, golden: golden, ends: map[endKey]end{}}
			b.e = New(benchSelf, MaxMTU, b)
			b.e.SetAddrs([]netip.Prefix{netip.PrefixFrom(inside.Addr(), 24)}, 1500)
			b.e.SetNodes(nodes)
			b.e.entry.due = time.Now().Add(time.Hour) // TestEntry has its measurements
			return b.forget()
		})
	})
}

// shortAddrs writes the public address of node 2 as @2.
var shortAddrs = strings.NewReplacer("203.0.113.", "@", ":2377", "", " []", "")

func (b *bench) note(format string, args ...any) {
	text := shortAddrs.Replace(fmt.Sprintf(format, args...))
	b.log[text] = append(b.log[text], time.Since(b.since))
}

func (b *bench) forget() *bench {
	b.since, b.log = time.Now(), map[string][]time.Duration{}
	return b
}

// check compares what the Engine has done since the last check, and its status. With words, only the deeds that have
// one of them count.
func (b *bench) check(rule string, words ...string) *bench {
	b.Helper()
	var lines []string
	for _, text := range slices.SortedFunc(maps.Keys(b.log), func(x, y string) int { return cmp.Or(cmp.Compare(b.log[x][0], b.log[y][0]), cmp.Compare(x, y)) }) {
		times := fmt.Sprint(b.log[text])
		if all := b.log[text]; len(all) > 12 {
			times = fmt.Sprint(all[:8], " … ", all[len(all)-3:], ", ", len(all), " times")
		}
		if words == nil || slices.ContainsFunc(words, func(w string) bool { return strings.Contains(text, w) }) {
			lines = append(lines, text+": "+times)
		}
	}
	b.golden.Check(rule, shortAddrs.Replace(strings.Join(append(lines, b.status()), "\n")))
	return b.forget()
}

func (b *bench) status() string {
	kinds := strings.Fields("LAN direct TCP relayed relayedTCP none")
	reasons := strings.Fields("- searching noUDPHere noUDPThere sameNAT newPortsHere newPortsThere newPortsSomewhere noAnswer noRelay noSharedIP lossyUDP")
	s := b.e.Status()
	text := fmt.Sprintf("= MTU %d", b.e.MTU())
	for _, w := range s.Ways {
		text += fmt.Sprintf("; %d %s", w.Number, kinds[w.Kind])
		if w.Why != NoReason {
			text += " (" + reasons[w.Why] + ")"
		}
		if to, ok := b.e.Shortcuts()[w.Number]; ok {
			text += ", shortcut " + to.String()
		}
		w.Number, w.Kind, w.Why = 0, 0, 0
		text += " " + strings.TrimPrefix(goldentest.Fields(w), "Way")
	}
	if s.Ways = nil; s.Open || s.Hidden {
		text += "; " + strings.TrimPrefix(goldentest.Fields(s), "Status")
	}
	return text
}

func (f noteFlags) names() (out []string) {
	for i, name := range strings.Fields("answer call inUse wide home hasData stuck lacksUDP newPorts otherPort gotData noNAT open unasked probing byLink") {
		if f&(1<<i) != 0 {
			out = append(out, name)
		}
	}
	return out
}

func (b *bench) Send(to Place, head, body []byte) {
	packet, place := slices.Concat(head, body), fmt.Sprint(to.Addr)
	if to.Link != nil {
		place = to.Link.(*benchLink).name
	} else if to.Local != inside.Addr() && to.Local.IsValid() {
		place += " from " + to.Local.String()
	} else if !to.Local.IsValid() {
		place += " from any"
	}
	if to.Side {
		place += " by the second port"
	}
	h, ok := readHeader(packet)
	switch {
	case !ok:
		b.note("bare %x of %d to %s", packet[:5], len(packet), place)
	case h.kind == kindPiece:
		b.note("piece %d/%d of %d from node %d to %s", h.via>>8, h.via&0xff, len(packet), h.from, place)
	case h.kind != kindNote || h.from != 1:
		b.note("carry %x of %d with %v to %s", body[:5], len(body), h, place)
	default:
		b.sentNote(h, packet, to, place)
	}
}

// sentNote notes a note of the Engine, and has its end answer it.
func (b *bench) sentNote(h header, packet []byte, to Place, place string) {
	plain, err := theirs.Open(nil, nil, packet[headerSize:], direction(1, h.to))
	n, ok := decodeNote(plain)
	if b.last = n; err != nil || !ok {
		b.Fatalf("a note can't be read: %v", err)
	}
	switch {
	case len(packet) > 400:
		b.note("probe %d at %s with %d", h.to, place, len(packet))
	case n.flags&isAnswer != 0:
		b.note("reply %d to %d at %s %v %v, seen at %s", n.id, h.to, place, (n.flags &^ isAnswer).names(), n.addrs, n.seen)
	default:
		b.note("ping %d at %s %v %v", h.to, place, n.flags.names(), n.addrs)
	}
	if n.flags&isAnswer == 0 && n.seen.IsValid() && n.seen != to.Addr {
		b.Errorf("a ping to %s says that it is for %s", to.Addr, n.seen)
	}
	if x, ok := b.ends[endKey{h.to, keyOf(to)}]; ok && n.flags&isAnswer == 0 && (x.mtu == 0 || len(packet)+udpHeaders(to.Addr.Addr().Is6()) <= x.mtu) {
		to.Local = b.e.own[0].Addr()
		b.after(cmp.Or(x.rtt, 10*time.Millisecond), func() {
			b.hear(int(h.to), x.via, to, note{flags: isAnswer | x.flags | n.flags&isCall, id: n.id, seen: cmp.Or(x.seen, outside), addrs: x.addrs})
		})
	}
}

func (b *bench) Knock(to netip.AddrPort, packet []byte) {
	h, _ := readHeader(packet)
	b.note("knock for %d at %s", h.to, to)
}

func (b *bench) Probe(to netip.AddrPort, _ []byte) { b.note("unasked to %s", to) }

// Source returns the machine's address in the other's subnet, or else its first one of that IP version.
func (b *bench) Source(to netip.Addr) (from netip.Addr) {
	for _, p := range slices.Backward(b.e.own) {
		if p.Contains(to) {
			return p.Addr()
		} else if p.Addr().Is4() == to.Is4() {
			from = p.Addr()
		}
	}
	return from
}

func (b *bench) Greet(number int) { b.note("greet %d", number) }
func (b *bench) Changed()         { b.note("changed") }

func (b *bench) Dial(_ context.Context, to netip.AddrPort) (Link, error) { return b.dial(to) }

type benchLink struct {
	b    *bench
	name string
}

func (l *benchLink) Close() { l.b.note("close %s", l.name) }

func (b *bench) after(d time.Duration, do func()) {
	b.later = append(b.later, event{time.Now().Add(d), do})
	slices.SortStableFunc(b.later, func(x, y event) int { return x.at.Compare(y.at) })
}

// run does what Engine.Run does, for a time.
func (b *bench) run(d time.Duration) *bench {
	for end := time.Now().Add(d); ; {
		now := time.Now()
		if len(b.later) > 0 && !b.later[0].at.After(now) {
			e := b.later[0]
			b.later = b.later[1:]
			e.do()
			continue
		}
		if len(b.e.hurry) > 0 {
			<-b.e.hurry
			b.tickAt = now
		}
		if !b.tickAt.After(now) {
			pause, dials := b.e.tick(now)
			// The pairs take their turns in any order, and one may give work to a home that has had its turn.
			if slices.ContainsFunc(b.e.homes, func(p *pair) bool { return p.doubted && p.isHop() && !p.current.waiting }) {
				var more []dial
				pause, more = b.e.tick(now)
				dials = append(dials, more...)
			}
			b.tickAt = now.Add(pause)
			for _, x := range dials {
				if b.note("dial %s", x.to); b.dial != nil {
					b.after(20*time.Millisecond, func() { b.e.dial(context.Background(), x) })
				}
			}
			continue
		}
		if !now.Before(end) {
			return b
		}
		next := min(end.Sub(now), b.tickAt.Sub(now))
		if len(b.later) > 0 {
			next = min(next, b.later[0].at.Sub(now))
		}
		time.Sleep(next)
	}
}

// talk runs for a time in which the kernel sends and receives so many bytes every 100 ms.
func (b *bench) talk(number int, sent, received int64, d time.Duration) *bench {
	for range d / (100 * time.Millisecond) {
		b.e.Traffic(number, sent, received)
		b.run(100 * time.Millisecond)
	}
	return b
}

// answers has a node answer the pings that go to an address.
func (b *bench) answers(number int, to netip.AddrPort, x end) *bench {
	b.ends[endKey{uint16(number), wayKey{addr: to}}] = x
	return b
}

func (b *bench) silent(number int, to netip.AddrPort) *bench {
	delete(b.ends, endKey{uint16(number), wayKey{addr: to}})
	return b
}

// hear gives the Engine a note of a node.
func (b *bench) hear(number int, via uint16, at Place, n note) *bench {
	head := header{kindNote, uint16(number), 1, via}.put(new([headerSize]byte))
	b.e.Receive(b, theirs.Seal(head, nil, n.encode(0), direction(uint16(number), 1)), at)
	return b
}

// receive gives the Engine a packet, which has a header unless that is zero. It notes what WireGuard gets.
func (b *bench) receive(h header, body []byte, at Place) *bench {
	if h != (header{}) {
		body = append(h.put(new([headerSize]byte)), body...)
	}
	if inner, number := b.e.Receive(b, body, at); inner != nil {
		b.note("WireGuard gets %x of %d from node %d", inner[:5], len(inner), number)
	}
	return b
}

func (b *bench) send(number int, packets ...[]byte) *bench {
	b.e.Send(b, number, packets...)
	return b
}

func (b *bench) do(f func(e *Engine)) *bench {
	due := b.e.entry.due
	f(b.e)
	b.e.entry.due = due
	return b
}

// data returns a packet of WireGuard with a size.
func data(size int) []byte { return append([]byte{wgData}, make([]byte, size-1)...) }
