package mesh

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"
)

const (
	far = 25 * time.Millisecond // each way, at each end
	// repair is what the engine may take of the 5 s that users are promised.
	repair = 4 * time.Second
	// smooth is the longest gap of a way that loses nothing: one packet's pause and its flight.
	smooth = 150 * time.Millisecond
)

func TestBestWay(t *testing.T) {
	for name, c := range map[string]struct {
		a, b site
		same bool
		kind Kind
		why  Reason
	}{
		"two NATs with the same range":  {kind: Direct},
		"NATs that strangers confuse":   {a: site{careless: true}, b: site{careless: true}, kind: Direct},
		"one LAN":                       {same: true, kind: LAN},
		"one NAT without hairpin":       {a: site{apart: true}, same: true, kind: Relayed, why: SameNAT},
		"random ports here":             {a: site{random: true}, kind: Relayed, why: NewPortsHere},
		"random ports there":            {b: site{random: true}, kind: Relayed, why: NewPortsThere},
		"no UDP here":                   {a: site{noUDP: true}, kind: RelayedTCP, why: NoUDPHere},
		"no UDP there":                  {b: site{noUDP: true}, kind: RelayedTCP, why: NoUDPThere},
		"no UDP at all":                 {a: site{noUDP: true}, b: site{noUDP: true}, kind: RelayedTCP, why: NoUDPHere},
		"a narrow direct way":           {a: site{mtu: 1280}, kind: Direct},
		"narrow ways to the relay":      {a: site{mtu: 1000, random: true}, b: site{mtu: 1400}, kind: Relayed, why: NewPortsHere},
		"the narrowest way of all IPv4": {b: site{mtu: 576}, kind: Direct},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.server()
				w.server()
				c.a.nat, c.a.delay, c.b.delay = true, far, far
				hosts := w.add(c.a, 2)
				a, b := hosts[0], hosts[1]
				if !c.same {
					b = w.home(c.b)
				}
				w.start()
				first := time.Second
				if min(cmp.Or(c.a.mtu, 1500), cmp.Or(c.b.mtu, 1500)) < 1280 {
					first = repair // the safe size doesn't fit
				}
				w.wantGap("at first", w.talk(a, b, 4*time.Second), first)
				w.wantWay(a, b, c.kind, c.why)
				w.wantGap("while it looks for better ways", w.talk(a, b, 100*time.Second), smooth)
				w.wantWay(a, b, c.kind, c.why)
			})
		})
	}
}

// TestSecondNodeOfASite: its NAT gives it another port, which isn't why a way is relayed.
func TestSecondNodeOfASite(t *testing.T) {
	for relays, why := range map[int]Reason{1: NewPortsSomewhere, 2: NewPortsThere} {
		simulate(t, func(w *world) {
			for range relays {
				w.server()
			}
			home, other := w.add(site{nat: true}, 2), w.home(site{random: true})
			w.start()
			home[1].off()
			w.change(func() { home[1].site.flows = nil })
			time.Sleep(2 * homePing) // the first node has the port
			home[1].on(w.nodes())
			w.talk(home[1], other, 5*time.Second)
			w.wantWay(home[1], other, Relayed, why)
		})
	}
}

// TestRepair breaks the way of a pair in each manner, with every kind of NAT at one end.
func TestRepair(t *testing.T) {
	faults := map[string]func(w *world, a, b *host){
		"the relay dies":      func(w *world, a, b *host) { w.hosts[max(a.way(b).Via, 1)-1].off() },
		"two relays die":      func(w *world, _, _ *host) { w.hosts[0].off(); w.hosts[1].off() },
		"the relays restart":  func(w *world, _, _ *host) { restart(w, w.hosts[:3]...) },
		"one end restarts":    func(w *world, a, _ *host) { restart(w, a) },
		"another address":     func(w *world, a, _ *host) { w.readdress(a.site) },
		"two other addresses": func(w *world, a, b *host) { w.readdress(a.site); w.readdress(b.site) },
		"the NAT forgets":     func(w *world, a, _ *host) { w.change(func() { a.site.flows = nil }) },
		"UDP is blocked":      func(w *world, a, _ *host) { w.change(func() { a.site.noUDP = true }) },
		"the MTU shrinks":     func(w *world, a, _ *host) { w.change(func() { a.site.mtu = 1300 }) },
	}
	for fault, do := range faults {
		for kind, s := range map[string]site{"keep": {}, "random": {random: true}, "tcp": {noUDP: true}} {
			t.Run(fault+"/"+kind, func(t *testing.T) {
				simulate(t, func(w *world) {
					for range 3 {
						w.server()
					}
					s.delay = far
					a, b := w.home(s), w.home(site{delay: far})
					w.start()
					for round := range 3 { // at different moments of the pings
						if round > 0 && testing.Short() {
							break
						}
						w.talk(a, b, 4*time.Second+time.Duration(round)*370*time.Millisecond)
						was := a.way(b).Kind
						do(w, a, b)
						w.wantGap("after the fault", w.talk(a, b, 5*time.Second), repair)
						w.change(func() { a.site.noUDP, a.site.mtu = s.noUDP, 0 })
						for _, h := range w.hosts {
							if h.running() == nil {
								h.on(w.nodes())
							}
						}
						w.wantGap("on the way back", w.talk(a, b, 100*time.Second), 2*smooth)
						if is := a.way(b).Kind; is != was {
							w.Errorf("the way was of kind %d, and is of kind %d", was, is)
						}
					}
				})
			})
		}
	}
}

func restart(w *world, hosts ...*host) {
	for _, h := range hosts {
		h.off()
		h.on(w.nodes())
	}
}

// TestIdleNodeMoves: a node that gets another address while it has nothing to say can still be reached.
func TestIdleNodeMoves(t *testing.T) {
	simulate(t, func(w *world) {
		w.server()
		a, b := w.home(site{delay: far}), w.home(site{delay: far})
		w.start()
		w.talk(a, b, 5*time.Second)
		time.Sleep(time.Minute)
		w.readdress(b.site)
		began := time.Now()
		for arrived := false; !arrived && time.Since(began) < time.Minute; time.Sleep(100 * time.Millisecond) {
			a.say(b, 100)
			w.change(func() { arrived = b.got[a.number].After(began) })
		}
		w.wantGap("to the idle node", time.Since(began), 5*time.Second)
	})
}

func TestWireGuardIsFiltered(t *testing.T) {
	simulate(t, func(w *world) {
		a, b := w.server(), w.home(site{delay: far})
		w.start()
		w.talk(a, b, 5*time.Second)
		if len(a.running().Shortcuts()) != 1 {
			w.Error("a wide direct way is no shortcut")
		}
		w.change(func() { b.site.noWG = true })
		w.wantGap("after the fault", w.talk(a, b, 10*time.Second), repair)
		w.wantGap("from then on", w.talk(a, b, time.Minute), smooth)
	})
}

// TestPauseIsNoFilter: the kernel's WireGuard tells of its traffic late, so the other end seems to miss the first packets.
func TestPauseIsNoFilter(t *testing.T) {
	simulate(t, func(w *world) {
		a, b := w.server(), w.home(site{})
		w.start()
		w.talk(a, b, 5*time.Second)
		const poll = 400 * time.Millisecond
		for pause := time.Second; pause < 5*time.Second; pause += 30 * time.Millisecond {
			time.Sleep(pause)
			for range 5 {
				a.running().Traffic(b.number, 1000, 0)
				time.Sleep(poll)
				b.running().Traffic(a.number, 0, 1000)
			}
			if len(a.running().Shortcuts()) != 1 {
				w.Fatalf("no shortcut after a pause of %s", pause)
			}
		}
	})
}

func TestLossIsNoFailure(t *testing.T) {
	simulate(t, func(w *world) {
		w.server()
		a, b := w.home(site{delay: 2 * far, loss: 0.01}), w.home(site{delay: 2 * far, loss: 0.01})
		w.start()
		w.talk(a, b, 10*time.Second)
		for range 300 {
			if gap := w.talk(a, b, time.Second); gap > 2*smooth || a.way(b).Kind != Direct || a.running().MTU() != MaxMTU {
				w.Fatalf("no packets for %s on %+v with an MTU of %d", gap, a.way(b), a.running().MTU())
			}
		}
	})
}

func TestDeviceFollowsTheUplink(t *testing.T) {
	for uplink, want := range map[int]int{1500: MaxMTU, 1492: MaxMTU, 1460: 1392, 1420: 1352, 1280: MinMTU} {
		simulate(t, func(w *world) {
			w.server()
			a := w.home(site{mtu: uplink, delay: far})
			w.start()
			time.Sleep(5 * time.Second)
			if mtu := a.running().MTU(); mtu != want {
				w.Errorf("behind an uplink of %d the MTU is %d, want %d", uplink, mtu, want)
			}
			w.change(func() { a.site.mtu = 0 })
			if time.Sleep(2 * growAfter); a.running().MTU() != MaxMTU {
				w.Errorf("the MTU stays %d", a.running().MTU())
			}
		})
	}
}

// TestIdleCost: a node sends as much among many as among 5, also after it has talked to them.
func TestIdleCost(t *testing.T) {
	costs, many := []int{}, 200
	if testing.Short() {
		many = 40
	}
	for _, nodes := range []int{5, many} {
		simulate(t, func(w *world) {
			for range 3 {
				w.server()
			}
			for len(w.hosts) < nodes {
				w.home(site{})
			}
			w.start()
			last := w.hosts[nodes-1]
			for _, h := range w.hosts[:nodes-1] {
				last.say(h, 100)
			}
			time.Sleep(time.Minute)
			w.change(func() {
				if i := slices.IndexFunc(w.hosts[:nodes-1], func(h *host) bool { return h.count[nodes] != 1 }); i >= 0 {
					w.Errorf("node %d got %d packets", i+1, w.hosts[i].count[nodes])
				}
				last.packets = 0
			})
			time.Sleep(time.Minute)
			w.change(func() { costs = append(costs, last.packets) })
		})
	}
	if costs[1] > costs[0]+6 || costs[0] > 70*homes {
		t.Errorf("an idle node sends %d packets a minute among 5, and %d among %d", costs[0], costs[1], many)
	}
}

func TestRemovedNode(t *testing.T) {
	simulate(t, func(w *world) {
		relay := w.server()
		a, b := w.home(site{random: true}), w.home(site{})
		w.start()
		w.talk(a, b, 3*time.Second)
		relay.running().SetNodes(slices.DeleteFunc(w.nodes(), func(n Node) bool { return n.Number == a.number }))
		time.Sleep(time.Second)
		if gap := w.talk(a, b, time.Minute); gap < time.Minute {
			w.Errorf("the relay passes packets of a removed node on")
		}
		w.wantWay(a, relay, None, NoAnswer)
	})
}

// TestForgedNotes: neither another key nor a replay from another place moves a way.
func TestForgedNotes(t *testing.T) {
	simulate(t, func(w *world) {
		a, b := w.server(), w.server()
		w.start()
		w.talk(a, b, time.Second)
		forger := New(Self{Cluster: "c", Number: a.number, Key: Key{1: 99}, Port: port}, MaxMTU, a)
		forger.SetNodes(w.nodes())
		var notes [][]byte
		for _, e := range []*Engine{forger, a.running()} {
			e.mu.Lock()
			for _, flags := range []noteFlags{inUse, inUse | isAnswer} {
				notes = append(notes, slices.Concat(e.seal(e.pair(b.number), note{flags: flags}, 0)))
			}
			e.mu.Unlock()
		}
		for i := range 200 {
			for _, n := range notes {
				b.receive(n, Place{Addr: netip.MustParseAddrPort(fmt.Sprintf("198.51.100.%d:1", i+1)), Local: b.addr})
			}
			if gap := w.talk(a, b, 100*time.Millisecond); gap > smooth/2 || b.way(a).Addr.Addr() != a.addr {
				w.Fatalf("no packets for %s on %+v", gap, b.way(a))
			}
		}
	})
}

func handshakePacket(kind, sender, receiver byte) []byte {
	packet := make([]byte, 92)
	packet[0], packet[4], packet[8] = kind, sender, receiver
	return packet
}

func TestHandshakes(t *testing.T) {
	simulate(t, func(w *world) {
		a, b := w.server(), w.home(site{delay: far})
		w.start()
		want := func(when string, h *host, packets ...[]byte) {
			w.Helper()
			w.change(func() {
				if got := slices.CompactFunc(h.shakes, slices.Equal); !slices.EqualFunc(got, packets, slices.Equal) {
					w.Errorf("%s: node %d got %x, want %x", when, h.number, got, packets)
				}
				h.shakes = nil
			})
		}
		// lose sends a packet while the network drops it.
		lose := func(from, to *host, packet []byte) {
			w.change(func() { b.site.loss = 1 })
			from.running().Send(from, to.number, packet)
			w.change(func() { b.site.loss = 0 })
			time.Sleep(time.Second)
		}
		initiation, response := handshakePacket(wgInitiation, 1, 0), handshakePacket(wgResponse, 2, 1)
		lose(a, b, initiation)
		want("a lost initiation", b, initiation)
		lose(b, a, response)
		want("a lost response", a, response)
		want("an initiation that has its response", b)

		initiation = handshakePacket(wgInitiation, 5, 0)
		a.running().Send(a, b.number, initiation, initiation)
		time.Sleep(time.Second)
		w.change(func() {
			if len(b.shakes) != 1 {
				w.Errorf("WireGuard got %d copies of an initiation", len(b.shakes))
			}
			b.shakes = nil
		})

		initiation = handshakePacket(wgInitiation, 3, 0)
		a.running().Send(a, b.number, initiation)
		b.running().Send(b, a.number, handshakePacket(wgInitiation, 4, 0))
		time.Sleep(time.Second)
		want("two that cross", b, initiation)
		want("two that cross", a)
	})
}
