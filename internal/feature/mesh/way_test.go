package mesh

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestAWayFailsAfterThreeMissesIn600ms(t *testing.T) {
	for _, c := range []struct {
		rtt, patience time.Duration
		misses        int
	}{{0, 500 * ms, 3}, {10 * ms, 95 * ms, 7}, {80 * ms, 200 * ms, 3}, {2 * sec, 2 * sec, 3}} {
		w, now := &way{rtt: c.rtt, streak: 5}, time.Now()
		for !w.failed && w.misses < 10 {
			w.asked, w.waiting = now, true
			now = now.Add(c.patience)
			if w.expire(now.Add(-1)); !w.waiting {
				t.Fatalf("with a round trip of %s, a ping times out before %s", c.rtt, c.patience)
			}
			if w.expire(now); w.waiting || w.streak != 0 {
				t.Fatalf("with a round trip of %s, a ping doesn't time out after %s", c.rtt, c.patience)
			}
			w.expire(now)
		}
		if w.misses != c.misses {
			t.Errorf("with a round trip of %s, a way fails after %d misses, want %d", c.rtt, w.misses, c.misses)
		}
	}
}

func TestRoundTripsAreSmoothed(t *testing.T) {
	w, now := &way{}, time.Now()
	for _, c := range []struct {
		pause, took, rtt time.Duration
		streak           int
	}{{0, 100 * ms, 100 * ms, 1}, {fresh, 20 * ms, 80 * ms, 2}, {fresh + 1, 120 * ms, 90 * ms, 1}, {forgetAfter, 50 * ms, 80 * ms, 1}, {forgetAfter + 1, 0, time.Microsecond, 1}} {
		now = now.Add(c.pause)
		if w.answer(c.took, now); w.rtt != c.rtt || w.streak != c.streak {
			t.Errorf("after %s, an answer in %s gives %s and %d in a row, want %s and %d", c.pause, c.took, w.rtt, w.streak, c.rtt, c.streak)
		}
	}
}

func TestWhichWayIsChosen(t *testing.T) {
	now := time.Now()
	good := func(rtt time.Duration, change func(*way)) *way {
		w := &way{rtt: rtt, answered: now, streak: proof}
		change(w)
		return w
	}
	same, failed := func(*way) {}, func(w *way) { w.failed = true }
	for _, c := range []struct {
		name           string
		current, other *way
		changes        bool
	}{
		{"much faster", good(90*ms, same), good(50*ms-1, same), true},
		{"a little faster", good(90*ms, same), good(50*ms, same), false},
		{"of a better kind", good(ms, same), good(sec, func(w *way) { w.lan = true }), true},
		{"of a worse kind", good(sec, same), good(ms, func(w *way) { w.via = &pair{} }), false},
		{"without proof", good(sec, same), good(ms, func(w *way) { w.streak-- }), false},
		{"without proof, for a failed one", good(ms, failed), good(sec, func(w *way) { w.streak = 1 }), true},
		{"that has failed", good(ms, failed), good(ms, failed), false},
		{"with a miss", good(ms, failed), good(ms, func(w *way) { w.misses = 1 }), false},
		{"that has answered 2 s ago", good(ms, failed), good(ms, func(w *way) { w.answered = now.Add(-fresh) }), true},
		{"that has answered earlier", good(ms, failed), good(ms, func(w *way) { w.answered = now.Add(-fresh - 1) }), false},
		{"by a removed relay", good(ms, failed), good(ms, func(w *way) { w.via = &pair{gone: true} }), false},
	} {
		p := &pair{current: c.current, ways: []*way{c.current, c.other}}
		if New(benchSelf, MaxMTU, mute{}).choose(p, now); (p.current == c.other) != c.changes || p.current == nil {
			t.Errorf("a way %s replaces the current one: %t", c.name, !c.changes)
		}
	}
}

func TestAPairKeepsFewWaysAndPings(t *testing.T) {
	p, now := &pair{}, time.Now()
	for i := range maxWays + 1 {
		w := p.way(wayKey{addr: at(i)})
		if w.answered, w.heard = now, now; i == 5 {
			w.answered = now.Add(-sec)
		}
		p.listPlaces()
	}
	if len(p.ways) != maxWays || p.isAt(from(at(5))) || !p.isAt(from(at(0))) {
		t.Errorf("%d ways are kept, or not those that have answered last", len(p.ways))
	}
	if p.drop(func(*way) bool { return true }); p.isAt(from(at(0))) {
		t.Error("packets are believed from the place of a dropped way")
	}
	var ids []uint64
	for range maxPings + 1 {
		ids = append(ids, p.expect(nil, 0, now))
	}
	if len(p.pings) != maxPings || p.pings[0].id != ids[1] || len(slices.Compact(ids)) != maxPings+1 {
		t.Errorf("%d pings wait, or not the newest, or with equal IDs", len(p.pings))
	}
}

func TestWhyAWayIsNotDirect(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		seen   []string // by each home
		theirs noteFlags
		round  int
		want   Reason
	}{
		{[]string{"198.51.100.1:2377"}, 0, tcpRound, Searching},
		{[]string{"198.51.100.1:2377"}, 0, tcpRound + 1, NoAnswer},
		{[]string{"198.51.100.1:2377"}, lacksUDP, 0, NoUDPThere},
		{[]string{"198.51.100.1:2377"}, otherPort, 0, NewPortsThere},
		{[]string{"198.51.100.1:2377"}, newPorts, 0, NewPortsThere},
		{[]string{"198.51.100.1:9"}, 0, 0, NewPortsHere},
		{[]string{"198.51.100.1:9"}, otherPort, 0, NewPortsSomewhere},
		{[]string{"198.51.100.1:9"}, otherPort | newPorts, 0, NewPortsThere},
		{[]string{"198.51.100.1:8", "198.51.100.1:9"}, otherPort, 0, NewPortsHere},
		{[]string{"198.51.100.1:8", "198.51.100.1:9"}, otherPort | newPorts, 0, NewPortsHere},
		{[]string{"203.0.113.2:9"}, otherPort, 0, SameNAT},
		{[]string{"192.168.1.1:2377"}, 0, 0, Searching}, // both have that private address
	} {
		e := New(benchSelf, MaxMTU, mute{})
		e.own = []netip.Prefix{netip.PrefixFrom(inside.Addr(), 24)}
		for _, text := range c.seen {
			e.homes = append(e.homes, &pair{current: &way{answered: now}, seen: [2]sighting{{addr(text), now}}})
		}
		p := &pair{current: &way{wayKey: wayKey{via: e.homes[0]}, answered: now}, traits: c.theirs,
			search: search{round: c.round, addrs: []netip.AddrPort{at(2), inside}}}
		if got := e.describe(p, now).Why; got != c.want {
			t.Errorf("seen at %v, with the other end's %v, in round %d: reason %d, want %d", c.seen, c.theirs.names(), c.round, got, c.want)
		}
	}
}

// TestFormatOfNotes: nodes of other versions read these bytes.
func TestFormatOfNotes(t *testing.T) {
	n := note{flags: isAnswer | noNAT, id: 7, seen: addr("10.0.0.1:258"), addrs: []netip.AddrPort{addr("10.0.0.2:3")}}
	b := n.encode(0)
	if got, want := hex.EncodeToString(b), "0801"+"0000000000000007"+"040a0000010102"+"01"+"040a0000020003"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for size := range b {
		if _, ok := decodeNote(b[:size:size]); ok {
			t.Errorf("the first %d bytes of %d are a note", size, len(b))
		}
	}
	n.addrs = slices.Repeat([]netip.AddrPort{addr("127.0.0.1:1"), at(2)}, MaxEndpoints)
	if got, _ := decodeNote(n.encode(0)); !slices.Equal(got.addrs, slices.Repeat([]netip.AddrPort{at(2)}, MaxEndpoints/2)) {
		t.Errorf("of too many addresses, half of which are impossible, a note has %v", got.addrs)
	}
	head := header{kindCarried, 1, 258, 3}.put(new([headerSize]byte))
	if _, ok := readHeader(head); ok || hex.EncodeToString(head) != "5302000101020003" {
		t.Errorf("the header is %x, and a packet without a body: %t", head, ok)
	}
}

func TestOnlyValidNumbersAreNodes(t *testing.T) {
	e := New(Self{Number: 2}, MaxMTU, mute{})
	e.SetNodes([]Node{{Number: 0}, {Number: 2}, {Number: spec.MaxNodes + 1}, {Number: 1}, {Number: spec.MaxNodes}})
	for number, want := range map[int]bool{-1: false, 0: false, 1: true, 2: false, spec.MaxNodes: true, spec.MaxNodes + 1: false} {
		if (e.pair(number) != nil) != want {
			t.Errorf("%d is another node: %t", number, !want)
		}
	}
}

// TestARemovedPairStaysAsleep: a packet may still have the pair in hand when the list of nodes changes.
func TestARemovedPairStaysAsleep(t *testing.T) {
	e := New(benchSelf, MaxMTU, mute{})
	e.SetNodes([]Node{node(2)})
	p := e.pair(2)
	p.current = &way{answered: time.Now()}
	e.SetNodes(nil)
	e.mark(p, sent)
	e.sendHandshake(p, handshakePacket(wgResponse, 1, 2))
	e.hearNote(p, nil, header{kindNote, 2, 1, 0}, theirs.Seal(nil, nil, note{}.encode(0), direction(2, 1)), from(at(2)))
	if len(e.awake)+len(p.held)+len(p.ways) > 0 || p.last != nil {
		t.Errorf("%d pairs are awake; the removed one has %d packets, %d ways, and the last way %v", len(e.awake), len(p.held), len(p.ways), p.last)
	}
}

func TestWhichSightingsCount(t *testing.T) {
	now := time.Now()
	const before, after, six = "198.51.100.1:1", "198.51.100.1:2", "[2001:db8::1]:1"
	for _, c := range []struct {
		name     string
		was, at  string
		other    bool // the answer has come by another way than the current
		failed   bool // the current way
		want     string
		doubting bool
	}{
		{"a new port", before, after, false, false, "[" + after + "]", true},
		{"a NAT appears", "192.168.1.1:2377", after, false, false, "[" + after + "]", false},
		{"IPv6 has its own", before, six, false, false, "[" + before + " " + six + "]", false},
		{"another way of the same IP version", before, after, true, false, "[" + before + "]", false},
		{"another way of IPv6", before, six, true, false, "[" + before + " " + six + "]", false},
		{"another way, while the current has failed", before, after, true, true, "[]", false},
	} {
		e := New(benchSelf, MaxMTU, mute{})
		p := &pair{current: &way{wayKey: wayKey{addr: at(2)}, answered: now, failed: c.failed}, seen: [2]sighting{{addr(c.was), now}}}
		e.own, e.homes, e.awake[p] = []netip.Prefix{netip.PrefixFrom(inside.Addr(), 24)}, []*pair{p}, struct{}{}
		w := p.current
		if c.other {
			w = &way{}
		}
		if e.sighted(p, w, addr(c.at), now); fmt.Sprint(e.sightings(now)) != c.want || p.doubted != c.doubting {
			t.Errorf("%s: this node is seen at %v, and checks its ways: %t", c.name, e.sightings(now), p.doubted)
		}
	}
}

// TestWhatTheHomesSayOfTheUplink: only the homes beyond the LAN count, and for the MTU only those reached by UDP.
func TestWhatTheHomesSayOfTheUplink(t *testing.T) {
	now := time.Now()
	udp := &way{answered: now, size: sizer{size: 1400, settled: true}}
	tcp, lan := &way{wayKey: wayKey{link: &benchLink{}}, answered: now}, &way{answered: now, lan: true}
	for i, c := range []struct {
		homes []*way
		flags noteFlags
		mtu   int
	}{{[]*way{tcp, lan}, lacksUDP, MaxMTU}, {[]*way{tcp, udp}, 0, 1360}, {[]*way{udp, tcp}, 0, 1360}, {[]*way{lan, udp}, 0, 1360}, {[]*way{lan}, 0, MaxMTU}} {
		e := New(benchSelf, MaxMTU, mute{})
		for _, w := range c.homes {
			e.homes = append(e.homes, &pair{current: w})
		}
		if flags, mtu := e.traits(now), e.fittingMTU(now); flags != c.flags || mtu != c.mtu {
			t.Errorf("case %d: %v and an MTU of %d, want %v and %d", i, flags.names(), mtu, c.flags.names(), c.mtu)
		}
	}
}
