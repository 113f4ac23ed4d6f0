package mesh

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

const ms, sec = time.Millisecond, time.Second

var (
	addr = netip.MustParseAddrPort
	wide = end{flags: isWide | gotData}
)

// direct gives a bench a measured direct way to node 2, on which both ends talk.
func direct(b *bench) *bench { return b.answers(2, at(2), wide).talk(2, 9000, 9000, sec).forget() }

// relayed gives a bench a way to node 2 through its home 3.
func relayed(b *bench) *bench {
	return b.answers(3, at(3), wide).answers(2, at(3), end{via: 3, rtt: 20 * ms}).run(sec).talk(2, 100, 100, sec).forget()
}

func own(prefixes ...string) func(*Engine) {
	return func(e *Engine) {
		var list []netip.Prefix
		for _, p := range prefixes {
			list = append(list, netip.MustParsePrefix(p))
		}
		e.SetAddrs(list, 1500)
	}
}

func nodes(list ...Node) func(*Engine) { return func(e *Engine) { e.SetNodes(list) } }

func with(n Node, endpoints ...string) Node {
	n.Endpoints = nil
	for _, text := range endpoints {
		n.Endpoints = append(n.Endpoints, addr(text))
	}
	return n
}

func TestLifeOfAPair(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		fresh(node(2)).answers(2, at(2), wide).run(sec).check("a pair without traffic sends nothing").
			send(2, data(sealing), data(sealing-1)).send(7, data(100)).run(sec).check("nor for a keepalive, a runt, or an unknown node").
			send(2, data(100), data(101)).run(sec).check("the first packets wait for an answered ping").
			run(25*sec).check("then the pair falls silent, and asleep").
			send(2, data(100)).run(sec).check("it wakes on its last way").
			run(25*sec).silent(2, at(2)).forget().send(2, data(100)).run(2 * sec).check("and searches if that is gone")
		direct(fresh(node(2))).talk(2, 100, 100, 7*sec).check("a busy pair pings every 2 s").
			talk(2, 100, 0, 2*sec).check("and sooner while it hears nothing").
			talk(2, sealing, sealing, 6*sec).check("keepalives keep no pair busy").
			talk(2, 0, sealing+1, 3*sec).check("received data does")
		direct(fresh(node(2))).silent(2, at(2)).talk(2, 100, 0, 3*sec).check("a way fails after three pings without an answer").
			send(2, data(100)).check("it stays in use until another works").
			answers(2, at(2), wide).talk(2, 100, 100, 2*sec).check("and works again with its next answer")
		fresh(node(2)).answers(2, at(2), end{rtt: 400 * ms}).talk(2, 100, 0, 3*sec).check("a slow way gets more time").
			silent(2, at(2)).talk(2, 100, 0, 3*sec).check("also to fail")
		b := fresh(node(2))
		for range maxHeld + 1 {
			b.send(2, data(100))
		}
		b.answers(2, at(2), end{}).run(sec).check("64 packets wait at most", "carry")
		fresh(node(2)).send(2, data(100)).run(25*sec).answers(2, at(2), end{}).forget().send(2, data(101)).run(sec).check("and none outlasts a sleep", "carry")
		direct(fresh(node(2))).hear(2, 0, from(at(2)), note{flags: isHome | isWide}).run(45 * sec).check("a node keeps the way to its guest for 20 s")
	})
}

func TestRulesOfSearch(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		fresh(node(2)).talk(2, 100, 0, 500*ms).check("a search begins with short pauses").
			talk(2, 100, 0, 40*sec).check("they grow to 1 s, and to 2 s after 30 rounds").
			do(own("10.0.0.1/8")).talk(2, 100, 0, sec).check("a new own address starts it again").
			do(nodes(with(node(2), "203.0.113.9:2377"))).talk(2, 100, 0, sec).check("so do new endpoints")
		direct(fresh(node(2))).silent(2, at(2)).talk(2, 100, 0, 36*sec).check("a lost way is sought each second for 30 s", "ping")
		lan := with(node(2), "203.0.113.2:2377", "192.168.1.2:2377")
		fresh(lan).answers(2, at(2), wide).talk(2, 100, 100, 95*sec).check("a direct way seeks a LAN every 45 s", "192.168.1.2").
			answers(2, addr("192.168.1.2:2377"), end{flags: noNAT, seen: inside, rtt: ms}).talk(2, 100, 100, 45*sec).check("which replaces it after three answers", "192.168.1.2").
			talk(2, 100, 100, 50*sec).check("on a LAN the search ends", "@2")
		fresh(lan).answers(2, at(2), wide).talk(2, 100, 100, sec).run(25*sec).forget().talk(2, 100, 100, 4*sec).check("a pair that wakes on a direct way seeks only if it stays busy", "192.168.1.2")
		relayed(fresh(node(2), relayNode(3))).run(25*sec).forget().talk(2, 100, 100, 300*ms).check("one that wakes on a relay seeks at once", "@2")
		direct(fresh(node(2))).do(nodes(with(node(2)))).silent(2, at(2)).talk(2, 100, 0, 3*sec).check("a failed way is tried even if it is no endpoint", "from any")
		fresh(with(node(2)), relayNode(3), relayNode(4)).answers(3, at(3), wide).answers(4, at(3), end{via: 3}).run(2*sec).forget().talk(2, 100, 0, 100*ms).check("a home behind a relay passes no call on", "ping 2")
		for _, x := range []end{{seen: inside}, {flags: noNAT}} {
			fresh(lan).answers(2, addr("192.168.1.2:2377"), x).talk(2, 100, 100, sec).check(fmt.Sprintf("a way with a NAT at one end is no LAN: %v", x.flags.names()), "-")
		}
		fresh(node(2)).answers(2, at(2), end{flags: noNAT, seen: inside}).talk(2, 100, 100, sec).check("nor is one to another subnet", "-")
		two := with(node(2), "203.0.113.2:2377", "203.0.113.22:2377")
		fresh(two).answers(2, at(2), end{rtt: 90 * ms}).answers(2, at(22), end{rtt: 100 * ms}).talk(2, 100, 100, 2*sec).check("a slower way is only tried").
			silent(2, at(2)).talk(2, 100, 0, 3*sec).check("and taken when the current one fails")
		fresh(two).answers(2, at(2), end{}).send(2, data(100)).run(sec).silent(2, at(2)).answers(2, at(22), end{}).forget().talk(2, 100, 0, 3*sec).check("packets that have waited aren't sent again then", "carry")
		direct(fresh(node(2))).hear(2, 0, from(at(2)), note{flags: inUse | isWide}).silent(2, at(2)).talk(2, 100, 100, 3*sec).check("data from the other end doesn't save a way by UDP", "changed")
		odd := with(node(2), "192.168.1.1:2377", "192.168.1.1:9", "10.0.0.2:2377", "203.0.113.2:0", "127.0.0.1:2377", "240.85.0.2:2377", "[fd00::2]:2377", "203.0.113.2:2377")
		fresh(odd).talk(2, 100, 0, 100*ms).check("this node's own address and impossible ones aren't tried")
		fresh(odd).do(own("198.51.100.1/24")).talk(2, 100, 0, 100*ms).check("a public machine tries no private address of its IP version")
		fresh(odd).do(own("198.51.100.1/24", "10.0.0.1/24")).talk(2, 100, 0, 100*ms).check("unless a private address of its own leads there")
		odd.Relay = true
		fresh(odd).do(own("198.51.100.1/24")).run(100 * ms).check("or the other is a relay")
		fresh(Node{Number: 2, Endpoints: node(2).Endpoints}).talk(2, 100, 0, 2*sec).hear(2, 0, from(at(2)), note{}).check("a node without a key gets no note")

		b := relayed(fresh(node(2), relayNode(3)))
		b.talk(2, 100, 100, 120*sec).check("a relayed pair calls less and less often", "ping 2").
			answers(2, at(3), end{via: 3, rtt: 20 * ms, addrs: []netip.AddrPort{at(22)}}).answers(2, at(22), wide).
			talk(2, 100, 100, 25*sec).check("and tries the addresses of the answer", "ping 2", "changed")
		b.silent(2, at(22)).talk(2, 100, 0, 2*sec).check("a failing way has the homes checked, and returns to the relay")
		relayed(fresh(node(2), relayNode(3), relayNode(4)).answers(4, at(4), end{}).answers(2, at(4), end{via: 4, rtt: 25 * ms})).
			do(nodes(node(2), relayNode(4))).talk(2, 100, 0, 2*sec).check("a removed relay is replaced", "ping 2", "changed")
	})
}

func TestRulesOfNotes(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		other := Place{Addr: at(22), Local: netip.MustParseAddr("192.168.1.9")}
		fresh(node(2)).hear(2, 0, other, note{id: 7, seen: addr("192.168.1.9:2377")}).check("a ping is answered from the address that it came to, and its way tried").
			run(40*ms).hear(2, 0, other, note{}).run(10*ms).hear(2, 0, other, note{}).check("at most every 50 ms")
		other.Addr = at(2)
		direct(fresh(node(2))).hear(2, 0, other, note{flags: isWide | inUse}).run(300*ms).send(2, data(100)).check("a way that works keeps its source address").
			hear(2, 0, from(at(2)), note{flags: inUse}).send(2, data(100)).check("it has a header if the other end's packets don't fit")
		direct(fresh(node(2))).silent(2, at(2)).talk(2, 100, 0, 500*ms).hear(2, 0, other, note{flags: isWide}).send(2, data(100)).check("one with a miss takes the new one", "bare")
		direct(fresh(node(2))).do(own("192.168.1.1/24", "10.0.0.1/8")).hear(2, 0, from(at(2)), note{flags: isWide | inUse}).run(0).check("a ping doesn't end a doubt", "ping")
		b := relayed(fresh(node(2), relayNode(3)))
		b.receive(header{kindNote | byTCP, 2, 1, 3}, theirs.Seal(nil, nil, note{}.encode(0), direction(2, 1)), from(at(3))).check("a relay says if it has a link on its other side", "-").
			hear(2, 3, from(at(3)), note{}).check("or has none", "-").
			hear(2, 3, Place{Link: &benchLink{b, "link"}}, note{}).check("a link on this side counts, too", "-")
		direct(fresh(node(2))).hear(2, 0, from(at(22)), note{}).run(300*ms).check("a ping from a new place doesn't doubt the current way").
			answers(2, at(22), wide).hear(2, 0, from(at(22)), note{flags: inUse}).run(300*ms).check("unless the other end has moved there").
			hear(2, 0, from(at(22)), note{flags: inUse}).run(100*ms).check("which counts once").
			hear(2, 0, from(at(2)), note{flags: inUse | isWide}).run(300*ms).check("its return to the current way needs no ping").
			hear(2, 0, from(at(22)), note{flags: inUse}).check("a move to another working way does")
		b = fresh(node(2)).talk(2, 100, 0, 100*ms).forget()
		id := b.last.id
		if b.last.seen != at(2) {
			t.Errorf("a ping to %s says that it is for %s", at(2), b.last.seen)
		}
		b.hear(2, 0, from(at(2)), note{flags: isAnswer, id: id + 1}).check("an answer needs the ID of a ping").
			hear(2, 0, from(at(22)), note{flags: isAnswer, id: id}).hear(2, 0, from(at(22)), note{flags: isAnswer, id: id}).check("from another place it only has that tried").
			run(4800*ms).forget().hear(2, 0, from(at(2)), note{flags: isAnswer, id: id}).check("a late one counts").
			run(100*ms).forget().hear(2, 0, from(at(2)), note{flags: isAnswer, id: id}).check("but once")
		b = fresh(node(2)).talk(2, 100, 0, 100*ms)
		id = b.last.id
		b.run(6*sec).forget().hear(2, 0, from(at(2)), note{flags: isAnswer, id: id}).check("and not after 5 s")
		fresh(node(2)).receive(header{kindNote, 2, 1, 0}, data(100), from(at(2))).
			receive(header{kindNote, 2, 1, 0}, theirs.Seal(nil, nil, []byte{0}, direction(2, 1)), from(at(2))).
			receive(header{kindNote, 2, 1, 0}, theirs.Seal(nil, nil, note{}.encode(0), direction(1, 2)), from(at(2))).
			hear(2, 2, from(at(2)), note{}).hear(2, 9, from(at(2)), note{}).check("a note that is forged, short, sent back or by no relay is ignored")

		call := note{flags: isCall, addrs: []netip.AddrPort{at(22), addr("192.168.1.1:9")}}
		home := func() *bench { return fresh(with(node(2)), relayNode(3)).answers(3, at(3), wide).run(sec).forget() }
		home().hear(2, 3, from(at(3)), call).hear(2, 3, from(at(3)), call).talk(2, 100, 0, 500*ms).check("a call is answered, and opens the NAT once before the pings", " 2 ")
		home().do(own("198.51.100.1/24")).hear(2, 3, from(at(3)), call).check("a public machine has no NAT to open", "knock")
		relayed(fresh(node(2), relayNode(3))).talk(2, 100, 100, 4*sec).hear(2, 3, from(at(3)), call).talk(2, 100, 100, 500*ms).check("the pings follow in time, also late in a search", "@22")

		direct(fresh(node(2))).hear(2, 0, from(at(2)), note{flags: hasData}).check("data without a session starts a handshake", "greet").
			hear(2, 0, from(at(2)), note{flags: isStuck}).check("one in a second", "greet").
			run(2*sec).hear(2, 0, from(at(2)), note{flags: hasData}).check("and no second", "greet").
			hear(2, 0, from(at(2)), note{flags: isStuck}).check("unless the other end is stuck", "greet")

		direct(fresh(node(2))).answers(2, at(2), end{flags: isWide}).talk(2, 100, 0, 4*sec).send(2, data(100)).check("data that never arrives gets a header")
		direct(fresh(node(2))).talk(2, 100, 100, 3*sec).run(4*sec).answers(2, at(2), end{flags: isWide}).forget().talk(2, 100, 0, 4*sec).check("after a pause, that takes as long again", "changed")
		direct(fresh(node(2))).run(3*sec).forget().receive(header{}, data(100), from(at(2))).hear(2, 0, from(at(2)), note{}).check("data that has just arrived counts", "reply")
		direct(fresh(node(2))).answers(2, at(2), end{flags: isWide}).talk(2, 0, 100, 10*sec).check("but not if none is sent", "changed")
		direct(fresh(node(2))).answers(2, at(2), end{}).talk(2, 100, 0, 5*sec).answers(2, at(2), wide).talk(2, 100, 100, 3*sec).check("nor if it has one anyway", "changed")
		direct(fresh(node(2))).talk(2, 100, 100, 3*sec).answers(2, at(2), end{flags: isWide}).talk(2, 100, 0, 500*ms).answers(2, at(2), wide).talk(2, 100, 0, 500*ms).
			answers(2, at(2), end{flags: isWide}).talk(2, 100, 0, 500*ms).check("nor if some arrives in between", "changed")
	})
}

func TestRulesOfHomes(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		list := []Node{with(relayNode(2), "10.0.0.2:2377"), relayNode(7), relayNode(6), relayNode(5), relayNode(4), relayNode(3), node(8), relayNode(1), relayNode(0), relayNode(spec.MaxNodes + 1)}
		b := fresh(list...)
		for _, n := range []int{3, 5, 6, 7} {
			b.answers(n, at(n), wide)
		}
		b.run(sec).check("the homes are the first three relays with public addresses", "ping").
			run(sec).check("one that is silent for 1.5 s is joined by the next", "ping").
			answers(4, at(4), wide).run(5*sec).forget().run(9*sec).check("until it answers; homes are pinged every 4 s", "ping").
			silent(4, at(4)).run(8*sec).check("a former home can become one again", "ping 6")
		list = nil
		for n := range 20 {
			list = append(list, with(relayNode(spec.MaxNodes-n)))
		}
		if n := len(fresh(list...).run(20 * sec).e.Status().Ways); n != homesTried {
			t.Errorf("%d silent relays are tried, want %d", n, homesTried)
		}
		fresh(node(2), relayNode(3)).run(sec).talk(2, 100, 0, 3*sec).check("without a home there is no relay", "-").
			answers(3, at(3), end{}).talk(2, 100, 0, 2*sec).check("with one, the node doesn't answer", "-")

		seenAt := func(first, second string) *bench {
			return fresh(node(2), relayNode(3), relayNode(4)).answers(3, at(3), end{seen: addr(first)}).answers(4, at(4), end{seen: addr(second)}).
				run(sec).forget().talk(2, 100, 0, 100*ms)
		}
		seenAt("192.168.1.1:2377", "192.168.1.1:2377").check("homes that see this node's own address find it open", "ping 2 at @3")
		seenAt("192.168.1.1:2377", "192.168.1.1:9").check("another port hides it", "ping 2 at @3")
		seenAt("192.168.1.1:9", "192.168.1.1:2377").check("from any home", "-")
		seenAt("198.51.100.1:9", "198.51.100.1:9").check("one other port for all homes", "ping 2 at @3")
		seenAt("198.51.100.1:8", "198.51.100.1:9").check("a new port for each", "ping 2 at @3")
		seenAt("198.51.100.1:2377", "198.51.100.2:2377").check("two addresses are no new ports", "ping 2 at @3")
		seenAt("192.168.1.1:2377", "[2001:db8::1]:2377").check("IPv6 doesn't hide a node with IPv4", "ping 2 at @3")
		seenAt("127.0.0.1:2377", "198.51.100.1:0").check("impossible addresses are ignored", "ping 2 at @3")

		busy := func() *bench {
			return direct(fresh(node(2), relayNode(3)).answers(3, at(3), wide)).talk(2, 100, 100, 2200*ms).forget()
		}
		busy().answers(3, at(3), end{flags: isWide, seen: addr("198.51.100.7:2377")}).talk(2, 100, 100, 1500*ms).check("a new public address has all ways checked", "ping")
		busy().do(own("192.168.1.1/24")).talk(2, 100, 100, 300*ms).check("the same own addresses don't", "ping").
			do(own("192.168.1.1/24", "10.0.0.1/8")).talk(2, 100, 100, 300*ms).check("a further one does", "ping").
			do(own("10.0.0.1/8")).send(2, data(100)).check("a lost one is no source any more")

		direct(fresh(node(2))).do(nodes(node(2), node(3))).send(2, data(100)).check("a new list keeps a pair's way").
			do(nodes(Node{Number: 2, Key: Key{1: 3}.Public()})).send(2, data(100)).receive(header{}, data(100), from(at(2))).check("a new key doesn't")
	})
}

func TestRulesOfLinks(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		// dialing returns a bench whose home 3 answers on links, or not.
		dialing := func(answer bool, list ...Node) (*bench, *[]Link) {
			b, links := fresh(list...), new([]Link)
			b.dial = func(netip.AddrPort) (Link, error) {
				l := &benchLink{b, fmt.Sprint("link ", len(*links)+1)}
				if *links = append(*links, l); answer {
					b.ends[endKey{3, wayKey{link: l}}] = end{}
				}
				return l, nil
			}
			return b, links
		}
		many := with(relayNode(3), "203.0.113.3:1", "203.0.113.3:2", "203.0.113.3:3", "203.0.113.3:4", "203.0.113.3:5")
		fresh(many).run(5*sec).check("the third round dials four addresses of a relay, and waits for them", "dial")
		b := fresh(relayNode(3))
		b.dial = func(netip.AddrPort) (Link, error) { return nil, errors.New("refused") }
		if b.run(4*sec).check("a failed dial is repeated", "dial", "invalid"); slices.ContainsFunc(b.e.pair(3).ways, func(w *way) bool { return !w.addr.IsValid() }) {
			t.Error("a failed dial gives a way")
		}
		b = fresh(relayNode(3)).answers(3, at(3), end{}).run(sec).silent(3, at(3)).forget()
		b.talk(3, 100, 0, 2*sec).check("a way by UDP that fails is dialed once", "dial")
		b, _ = dialing(false, relayNode(3))
		b.run(7*sec).check("silent links are closed", "close", "dial")
		b, _ = dialing(true, relayNode(3))
		b.run(2*sec).forget().answers(3, at(3), end{rtt: ms}).run(20*sec).check("UDP replaces a link", "link", "changed").
			run(20*sec).check("which is closed after 30 s", "link")
		b, links := dialing(true, node(2), relayNode(3))
		b.run(3*sec).check("a link is a way, and tells the others that UDP is missing", "link").
			do(func(e *Engine) { e.Closed(&benchLink{}) }).run(100*ms).check("the end of another link changes nothing").
			do(func(e *Engine) { clear(b.ends); e.Closed((*links)[0]) }).check("its own end fails the way at once").
			run(sec).check("and starts a search", "dial", "link 2").
			do(nodes()).check("the link of a removed node is closed")
		b, links = dialing(false, relayNode(3))
		b.run(sec).forget().do(func(e *Engine) { e.Closed((*links)[0]) }).check("a link that ends before its first answer is forgotten")
		b, _ = dialing(true, relayNode(3))
		b.run(3*sec).do(nodes(node(3))).run(25*sec).check("a pair that falls asleep closes its link", "close")
		b, links = dialing(true, relayNode(3))
		b.run(3 * sec)
		clear(b.ends)
		b.hear(3, 0, Place{Link: (*links)[0]}, note{flags: inUse}).forget().talk(3, 100, 100, 4*sec).check("a link that brings data survives late answers", "dial", "changed").
			talk(3, 100, 0, sec).check("a silent one is dialed again", "dial", "changed")
		for rule, change := range map[string]func(b *bench){"works": func(b *bench) { b.answers(3, at(3), end{}).run(2 * sec) }, "is gone": func(b *bench) { b.e.SetNodes(nil) }} {
			b, _ = dialing(true, relayNode(3))
			p := b.e.pair(3)
			change(b.run(100 * ms))
			if b.forget().e.dial(context.Background(), dial{pair: p, to: at(3)}); len(b.log) != 1 || b.log["close link 1"] == nil {
				t.Errorf("a link that comes when the pair %s: %v", rule, b.log)
			}
		}
	})
}

func TestRulesOfSizes(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		narrow := func(mtu int) end { return end{flags: isWide | gotData, mtu: mtu} }
		fresh(node(2)).answers(2, at(2), wide).talk(2, 4*maxPacket, 100, 3*sec).check("a pair that is busy for a second measures its way", "probe")
		fresh(node(2)).answers(2, at(2), wide).send(2, data(100)).run(5*sec).send(2, data(safeSize/2-headerSize)).run(sec).check("short packets need no measurement", "probe").
			run(4*sec).send(2, data(safeSize/2-headerSize+1)).run(sec).check("a long one does", "probe")
		b := direct(fresh(node(2)))
		b.talk(2, 9000, 100, 5*sec).check("long packets have the size checked every 2 s", "probe").
			answers(2, at(2), narrow(1400)).talk(2, 9000, 100, 1500*ms).check("a smaller size is sought from the third round on", "probe", "changed").
			send(2, data(1372-headerSize), data(1373-headerSize)).check("longer packets are split").
			talk(2, 9000, 100, 3*sec).check("the size is confirmed", "with 1452", "with 1372").
			answers(2, at(2), wide).talk(2, 100, 100, 65*sec).check("and grows after a minute", "probe", "changed")
		direct(fresh(node(2))).answers(2, at(2), narrow(300)).talk(2, 9000, 100, 1400*ms).forget().send(2, data(1300)).check("while all probes are lost, the safe size counts").
			talk(2, 100, 100, sec).send(2, data(1300)).check("afterwards the old size stays", "bare", "piece")
		fresh(with(node(2), "[2001:db8::2]:2377")).answers(2, addr("[2001:db8::2]:2377"), narrow(1280)).talk(2, 9000, 100, sec).check("IPv6 has longer headers", "probe")

		fresh(relayNode(3), relayNode(4)).answers(3, at(3), narrow(1420)).answers(4, at(4), narrow(1460)).run(sec).check("the device waits for confirmed sizes", "-").
			run(3*sec).check("and follows the widest home", "-").
			silent(4, at(4)).run(10*sec).check("that works", "-").
			answers(4, at(4), narrow(1460)).run(3*sec).check("it grows only 20 s after the start", "-").
			run(5*sec).check("as now", "-").
			silent(4, at(4)).run(10*sec).silent(3, at(3)).run(50*sec).check("and a minute after a home was lost", "-").
			run(20*sec).check("as then", "-").
			do(func(e *Engine) { e.SetAddrs(e.own, 1450) }).check("the uplink limits it at once", "-").
			do(func(e *Engine) { e.SetAddrs(e.own, 0) }).check("unless it is unknown", "-")
		fresh(with(relayNode(3), "192.168.1.3:2377")).answers(3, addr("192.168.1.3:2377"), end{flags: noNAT, seen: inside, mtu: 1400}).run(5*sec).check("a home on the LAN says nothing of the uplink", "-")
	})
}

func TestRulesOfPackets(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		bare, link := header{}, Place{Link: &benchLink{name: "link"}}
		direct(fresh(node(2))).send(2, data(sealing), data(maxPacket), data(maxPacket+1), data(4*maxPacket)).check("data goes bare while it fits, and in up to four pieces").
			receive(bare, data(sealing), from(at(2))).receive(bare, data(100), from(at(9))).check("bare data is known by its address, or left to WireGuard").
			receive(bare, data(sealing-1), from(at(9))).receive(bare, append([]byte{5}, data(99)...), from(at(2))).receive(bare, data(100), link).
			receive(header{kindCarried, 2, 1, 0}, data(sealing-1), from(at(2))).receive(header{kindCarried, 2, 1, 0}, data(100), from(at(9))).
			receive(header{kindCarried, 9, 1, 0}, data(100), from(at(2))).receive(header{9, 2, 1, 0}, data(100), from(at(2))).
			check("runts, other types, bare data on links, and packets from strange places are dropped")
		whole := append(header{kindCarried, 2, 1, 0}.put(new([headerSize]byte)), data(100)...)
		pieces := func(b *bench, at Place) *bench {
			return b.receive(header{kindPiece, 2, 7, 2}, whole[:50], at).receive(header{kindPiece, 2, 7, 1<<8 | 2}, whole[50:], at)
		}
		pieces(direct(fresh(node(2))), from(at(2))).check("pieces are joined")
		direct(fresh(node(2))).receive(header{kindPiece, 2, 7, 2}, whole[:50], from(at(9))).receive(header{kindPiece, 2, 7, 1<<8 | 2}, whole[50:], from(at(2))).
			receive(header{kindPiece, 9, 7, 1}, whole, from(at(2))).check("but none from a strange place or node")
		fresh(node(2), node(3)).talk(2, 100, 0, 100*ms).hear(2, 0, from(at(22)), note{}).forget().do(func(e *Engine) { e.Traffic(9, 100, 100) }).
			receive(header{kindCarried, 2, 1, 0}, data(100), from(at(2))).receive(header{kindCarried, 3, 1, 0}, data(100), from(at(3))).
			check("a place counts only after a note has come from there")
		relayed(fresh(node(2), relayNode(3))).receive(header{kindPiece, 3, 7, 1}, append(header{kindCarried, 2, 1, 3}.put(new([headerSize]byte)), data(100)...), from(at(3))).
			check("a relay's pieces are a packet of their sender")
		direct(fresh(node(2))).run(4*sec).forget().receive(bare, data(sealing), from(at(2))).run(3*sec).check("a received keepalive keeps no pair busy").
			receive(bare, data(sealing+1), from(at(2))).run(3*sec).check("data does").
			send(2, data(safeSize/2)).run(sec).check("short bare packets need no measurement", "probe").
			send(2, data(safeSize/2+1)).run(sec).check("long ones do", "probe")

		b := relayed(fresh(node(2), relayNode(3)))
		b.send(2, data(100), data(maxPacket)).check("a relay gets packets with a header").
			receive(header{kindCarried, 2, 1, 3}, data(100), from(at(3))).receive(header{kindCarried | byTCP, 2, 1, 3}, data(101), from(at(3))).
			receive(header{kindCarried, 2, 1, 3}, data(102), from(at(2))).check("and is believed only at its own place").
			run(5*sec).forget().send(2, data(sealing)).receive(header{kindCarried, 2, 1, 3}, data(sealing), from(at(3))).run(4*sec).check("relayed keepalives keep no relay busy", "ping 3").
			send(2, data(100)).run(3*sec).check("sent data does", "ping 3").
			run(2*sec).forget().receive(header{kindCarried, 2, 1, 3}, data(100), from(at(3))).run(3*sec).check("and received data", "ping 3")

		relay := func() *bench {
			b := fresh(node(2), node(3), node(4)).answers(2, at(2), wide).answers(3, at(3), wide).answers(4, at(4), wide)
			return b.talk(2, 100, 100, 100*ms).talk(3, 100, 100, 100*ms).run(4 * sec).forget()
		}
		relay().receive(header{kindCarried, 2, 3, 0}, data(100), from(at(2))).run(sec).check("a relay passes data on, and keeps both pairs busy")
		relay().receive(header{kindCarried, 2, 3, 0}, data(sealing), from(at(2))).receive(header{kindNote, 2, 3, 0}, data(100), from(at(2))).run(sec).check("keepalives and notes keep none busy")
		relay().receive(header{kindNote, 2, 4, 0}, data(100), from(at(2))).run(100 * ms).check("a note for a sleeping pair wakes it")
		relay().hear(2, 0, link, note{}).forget().receive(header{kindCarried, 2, 3, 0}, data(100), link).run(100*ms).check("what came by a link is marked so", "carry", "ping 3")
		relay().receive(header{kindCarried, 2, 2, 0}, data(100), from(at(2))).receive(header{kindCarried, 2, 9, 0}, data(100), from(at(2))).
			receive(header{kindCarried, 4, 3, 2}, data(100), from(at(2))).receive(header{kindCarried, 2, 3, 0}, data(100), from(at(9))).
			check("nothing goes back, to strangers, by a second relay, or from a strange place")
		relayed(fresh(node(2), relayNode(3))).receive(header{kindCarried, 3, 2, 0}, data(100), from(at(3))).check("nor to a node that this one reaches by a relay")
	})
}

func TestRulesOfHandshakes(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		bare, there := header{}, from(at(2))
		initiation, response := handshakePacket(wgInitiation, 1, 0), handshakePacket(wgResponse, 2, 1)
		fresh(node(2)).answers(2, at(2), wide).send(2, initiation).run(50 * ms).check("an initiation wakes a pair, and waits for its way")
		direct(fresh(node(2))).send(2, initiation).talk(2, 100, 100, 3*sec).check("it is repeated, has no shortcut, and is stuck after 2 s").
			talk(2, 100, 100, 4*sec).check("after 6 s it is given up")
		direct(fresh(node(2))).send(2, initiation).receive(bare, handshakePacket(wgResponse, 2, 9), there).run(150*ms).check("another's response doesn't end it").
			receive(bare, response, there).hear(2, 0, there, note{flags: isWide | hasData}).talk(2, 100, 100, 3*sec).check("its own does").
			send(2, initiation).hear(2, 0, there, note{flags: isWide}).check("the next isn't stuck at once", "reply")
		direct(fresh(node(2))).silent(2, at(2)).send(2, initiation).talk(2, 100, 0, 4*sec).check("a failed way pauses it, and isn't its fault", "carry", "stuck")
		direct(fresh(node(2))).receive(bare, initiation, there).receive(bare, initiation, there).run(2*sec).receive(bare, initiation, there).
			receive(bare, handshakePacket(wgInitiation, 3, 0), there).check("WireGuard gets a repeated initiation only after 2 s", "WireGuard").
			send(2, response).receive(bare, initiation, there).check("a repeated one gets the response again").
			receive(bare, handshakePacket(wgInitiation, 4, 0), there).receive(bare, response, there).receive(bare, handshakePacket(3, 0, 0), there).check("other packets pass")
		direct(fresh(node(2))).send(2, initiation).forget().receive(bare, handshakePacket(wgInitiation, 3, 0), there).check("of two that cross, the lower number's wins").
			run(2100*ms).receive(bare, handshakePacket(wgInitiation, 3, 0), there).check("unless it is stuck", "WireGuard")
		fresh(node(2)).answers(2, at(2), wide).send(2, response).run(50 * ms).check("a response waits for a way, too")
		direct(fresh(node(2))).run(4*sec).forget().receive(bare, initiation, there).run(3*sec).check("a received initiation makes a pair busy", "ping")
	})
}
