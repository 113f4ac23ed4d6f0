package mesh

import (
	"net/netip"
	"testing"
	"time"
)

func TestEntry(t *testing.T) {
	for name, c := range map[string]struct {
		site site
		want Entry
	}{
		"open":             {site{}, Reached},
		"only answers":     {site{shut: true}, Shut},
		"only TCP is open": {site{shutUDP: true}, Reached},
		"a lossy line":     {site{loss: 0.2}, Reached},
		"a NAT":            {site{nat: true}, Unmeasured},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.server()
				h := w.add(c.site, 1)[0]
				w.start()
				for range 100 {
					time.Sleep(3 * time.Second)
					if s := h.running().Status(); s.Entry != c.want || !s.OpenHome && c.want == Shut {
						w.Fatalf("the status is %+v, want entry %d", s, c.want)
					}
				}
			})
		})
	}
}

func TestEntryFollowsTheFirewall(t *testing.T) {
	simulate(t, func(w *world) {
		w.server()
		h := w.server()
		w.start()
		for _, shut := range []bool{true, false} {
			w.change(func() { h.site.shut = shut })
			time.Sleep(openFor + 10*time.Second)
			if entry := h.running().Status().Entry; (entry == Shut) != shut {
				w.Errorf("the firewall is shut: %t, and the entry is %d", shut, entry)
			}
		}
	})
}

func TestAnotherVPNIsNoLAN(t *testing.T) {
	simulate(t, func(w *world) {
		server, home, other := w.server(), w.add(site{nat: true, delay: 5 * time.Millisecond}, 2), w.home(site{})
		for i, h := range w.hosts {
			h.vpn = netip.AddrFrom4([4]byte{10, 8, 0, byte(i + 1)})
		}
		a, b := home[0], home[1]
		w.start()
		w.talk(a, b, 5*time.Second)
		w.wantWay(a, b, LAN, NoReason)
		w.change(func() { a.site.apart = true })
		w.talk(a, b, 10*time.Second)
		if way := a.way(b); way.Kind != Direct || way.Addr.Addr() != b.vpn {
			w.Errorf("without the LAN: %+v", way)
		}
		w.change(func() { a.site.apart = false })
		w.wantGap("on the way back", w.talk(a, b, betterPause+2*time.Second), smooth)
		w.wantWay(a, b, LAN, NoReason)
		w.talk(a, other, betterPause+5*time.Second)
		for _, to := range []*host{server, other} {
			if way := a.way(to); way.Kind != Direct || way.Addr.Addr() != to.site.public {
				w.Errorf("to node %d: %+v", to.number, way)
			}
		}
	})
}

func TestLossyUDPIsLeft(t *testing.T) {
	simulate(t, func(w *world) {
		server, a, b := w.server(), w.home(site{delay: far}), w.home(site{})
		w.start()
		w.change(func() { a.site.loss = 0.25 })
		left := func() bool {
			return a.way(server).Kind == TCP && server.way(a).Kind == TCP && b.way(a).Kind == RelayedTCP
		}
		// Losses are random, so in rare runs too few pings have been lost after 30 s.
		for i := 0; i < 15 || i < 45 && !left(); i++ {
			w.talk(a, server, time.Second)
			w.talk(a, b, time.Second)
		}
		for range 5 {
			if !left() {
				w.Fatalf("the ways are %+v, %+v and %+v", a.way(server), server.way(a), b.way(a))
			}
			w.wantGap("beside the lossy way", w.talk(a, b, 40*time.Second), 2*smooth)
		}
		w.wantWay(a, server, TCP, LossyUDP)
		w.change(func() { a.site.loss = 0 })
		w.talk(a, b, betterPause+10*time.Second)
		w.wantWay(a, server, Direct, NoReason)
		w.talk(a, b, betterPause)
		w.wantWay(a, b, Direct, NoReason)
	})
}

func TestLossIsShown(t *testing.T) {
	simulate(t, func(w *world) {
		home := w.add(site{shut: true}, 1)[0]
		other := w.add(site{shut: true, loss: 0.25}, 1)[0]
		w.start()
		w.talk(home, other, time.Minute)
		for i := 0; i < 10 && home.way(other).Kind == None; i++ {
			w.talk(home, other, time.Second)
		}
		if way := home.way(other); way.Kind != Direct || way.Loss < 20 || way.Loss > 60 {
			w.Errorf("the only way is %+v", way)
		}
	})
}

// TestStaleFlow: each retry keeps the router's flow, which has the former public address.
func TestStaleFlow(t *testing.T) {
	simulate(t, func(w *world) {
		server, h := w.server(), w.home(site{delay: far, stale: true})
		w.start()
		w.talk(h, server, 5*time.Second)
		w.readdress(h.site)
		w.wantGap("after the new address", w.talk(h, server, 8*time.Second), repair)
		w.wantWay(h, server, Direct, NoReason)
		w.wantWay(server, h, Direct, NoReason)
		w.wantGap("until the flow has ended", w.talk(h, server, portRest+betterPause+5*time.Second), 2*smooth)
		if len(h.running().Shortcuts()) != 1 {
			w.Error("the node isn't back at its own port")
		}
	})
}

func TestNoSharedVersion(t *testing.T) {
	benches(t, func(fresh func(...Node) *bench) {
		fresh(with(node(2), "[2001:db8::2]:2377"), relayNode(3)).answers(3, at(3), wide).answers(2, at(3), end{via: 3}).
			run(sec).talk(2, 100, 100, 3*sec).check("IPv4 here and IPv6 there", "-")
	})
}
