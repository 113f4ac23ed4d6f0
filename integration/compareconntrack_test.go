package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// How long conntrack keeps an entry.
const (
	keptNot     = "not"
	keptMinutes = "for minutes"
	keptHour    = "for an hour"
	keptLonger  = "for longer"
)

// vanish has a socket ignore all packets, like a telephone that has lost its network.
func vanish(c *net.TCPConn) error {
	return onSocket(c, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}})
	})
}

func writeTo(c *net.TCPConn, size int) error {
	_, err := c.Write(make([]byte, size))
	return err
}

// twinFates are what can become of a connection that nobody closes. Either end can have the client's part.
var twinFates = []struct {
	name, kept string
	vanishes   bool
	meet       func(c twinConn) error
}{
	{"idles", keptLonger, false, func(twinConn) error { return nil }},
	{"idles after a late message", keptLonger, false, func(c twinConn) error {
		time.Sleep(2500 * time.Millisecond) // longer than a visit
		return c.carry([]byte("late"))
	}},
	{"is half closed", keptHour, false, func(c twinConn) error {
		return errors.Join(c.client.CloseWrite(), c.turned(true).carry([]byte("result")))
	}},
	{"vanishes while it gets data", keptMinutes, true, func(c twinConn) error {
		return errors.Join(vanish(c.client), writeTo(c.server, 100))
	}},
	{"vanishes before the last data", keptMinutes, true, func(c twinConn) error {
		return errors.Join(vanish(c.client), writeTo(c.server, 3000), c.server.CloseWrite())
	}},
	{"vanishes before the end", keptMinutes, true, func(c twinConn) error {
		return errors.Join(vanish(c.client), c.server.CloseWrite())
	}},
	{"vanishes with a closed window", keptMinutes, true, func(c twinConn) error {
		err := errors.Join(onSocket(c.server, socketOption(unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2<<20)), writeTo(c.server, 1<<20))
		return errors.Join(err, untilTCP(c.server, func(i *unix.TCPInfo) bool { return i.Snd_wnd == 0 }), vanish(c.client))
	}},
}

// heldConn is a connection that has met its fate.
type heldConn struct {
	twinConn
	name, kept string
}

// agrees reports whether the nodes keep a connection as long with the fast path as without, and as long as wanted.
func (c heldConn) agrees(on, off [2]string) bool {
	// In a guest, entries that last for minutes can expire before the last connection has met its fate.
	if inVM && c.kept == keptMinutes {
		return !slices.ContainsFunc(append(on[:], off[:]...), func(kept string) bool { return kept != c.kept && kept != keptNot })
	}
	return on == off && slices.Contains(off[:], c.kept)
}

// compareConntrack: conntrack keeps each connection as long, and ends up with as many.
func (p twins) compareConntrack() {
	held := map[*twin]*[]heldConn{p.on: {}, p.off: {}}
	defer func() {
		for _, c := range append(*held[p.on], *held[p.off]...) {
			_ = onSocket(c.client, socketOption(unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0))
			c.reset()
		}
	}()
	p.compare("conntrack", func(w *twin, rng *rand.Rand, _ sights) error {
		var fates sync.WaitGroup
		defer fates.Wait()
		for _, r := range w.routes[:routeOutside] {
			for _, fate := range twinFates {
				busy, server := rng.IntN(2) == 0, rng.IntN(3) == 0
				name := fmt.Sprintf("%s, busy %t, the server %t: %s", r.name, busy, server, fate.name)
				if busy {
					if err := w.rush(r); err != nil {
						return err
					}
				}
				c, err := w.connect(r, nil)
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				*held[w] = append(*held[w], heldConn{c, name, fate.kept})
				c = c.turned(server)
				if err := c.exchange(randomBytes(rng, 1+rng.IntN(20_000))); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				fates.Go(func() {
					acknowledged := func(i *unix.TCPInfo) bool { return i.Unacked == 0 }
					err := errors.Join(untilTCP(c.client, acknowledged), untilTCP(c.server, acknowledged), fate.meet(c))
					if fate.vanishes && err == nil {
						err = untilTCP(c.server, func(i *unix.TCPInfo) bool { return i.Unacked > 0 && i.Backoff >= 3 || i.Probes >= 4 })
					}
					if err != nil {
						p.Errorf("--fast-path %s: %s: %v", w.path, name, err)
					}
				})
			}
		}
		return nil
	})
	if p.Failed() && len(*held[p.on]) != len(*held[p.off]) {
		return
	}
	var diff error
	for start := time.Now(); time.Since(start) < slow(20*time.Second); time.Sleep(100 * time.Millisecond) {
		on, off := p.on.tracked(), p.off.tracked()
		diff = nil
		for i, c := range *held[p.off] {
			a, b := on.kept((*held[p.on])[i].twinConn), off.kept(c.twinConn)
			if !c.agrees(a, b) {
				diff = errors.Join(diff, fmt.Errorf("%s: the nodes keep it %q with the fast path, and %q without; want %q", c.name, a, b, c.kept))
			}
		}
		if a, b := on.lasting(*held[p.on]), off.lasting(*held[p.off]); a != b {
			diff = errors.Join(diff, fmt.Errorf("after five minutes the nodes have %d other entries with the fast path, and %d without", a, b))
		}
		if diff == nil {
			return
		}
	}
	p.Error(diff)
}

// trackedConns has the TCP entries for the test's servers in the network's namespace on each node.
type trackedConns [2][]*netlink.ConntrackFlow

func (w *twin) tracked() (all trackedConns) {
	for i, ns := range w.networks {
		w.inside(ns, func() error {
			flows, err := nl.Dump(func() ([]*netlink.ConntrackFlow, error) {
				return netlink.ConntrackTableList(netlink.ConntrackTable, unix.AF_UNSPEC)
			})
			for _, f := range flows {
				if f.Forward.Protocol == unix.IPPROTO_TCP && (f.Reverse.SrcPort == twinPort || f.Forward.SrcPort == twinPort) {
					all[i] = append(all[i], f)
				}
			}
			return err
		})
	}
	return all
}

// kept says how long each node keeps a connection.
func (all trackedConns) kept(c twinConn) (kept [2]string) {
	client := c.server.RemoteAddr().(*net.TCPAddr)
	for i, flows := range all {
		var seconds uint32
		for _, f := range flows {
			if f.Reverse.DstIP.Equal(client.IP) && int(f.Reverse.DstPort) == client.Port && f.Reverse.SrcIP.Equal(c.server.LocalAddr().(*net.TCPAddr).IP) {
				seconds = max(seconds, f.TimeOut)
			}
		}
		switch {
		case seconds == 0:
			kept[i] = keptNot
		case seconds <= 300:
			kept[i] = keptMinutes
		case seconds <= 3600:
			kept[i] = keptHour
		default:
			kept[i] = keptLonger
		}
	}
	return kept
}

// lasting counts each node's entries that are still there in five minutes, without one for each held connection.
func (all trackedConns) lasting(held []heldConn) (n [2]int) {
	for _, c := range held {
		for i, kept := range all.kept(c.twinConn) {
			if kept == keptHour || kept == keptLonger {
				n[i]--
			}
		}
	}
	for i, flows := range all {
		for _, f := range flows {
			if f.TimeOut > 300 {
				n[i]++
			}
		}
	}
	return n
}
