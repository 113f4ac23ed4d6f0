package viptest

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// weightLabel is the label of the suite's nodes that balancing uses.
const weightLabel = "node.labels.weight"

// options sets how a service is balanced. Until it is made anew: see service.
func (w *world) options(v int, b spec.Balance) {
	w.view.Services = slices.Clone(w.view.Services)
	for i := range w.view.Services {
		if s := &w.view.Services[i]; s.ID == fmt.Sprintf("svc%d", v) {
			s.Spec.Balance = b
		}
	}
}

// weigh puts each endpoint addr(b) on a node of its own with a weight.
func (w *world) weigh(weights map[int]string) {
	w.view.Labels = spec.NodeLabels{weightLabel: {}}
	w.view.Endpoints = slices.Clone(w.view.Endpoints)
	for b, weight := range weights {
		node := fmt.Sprintf("w%d", b)
		w.view.Labels[weightLabel][node] = weight
		if _, ok := w.view.Peer(node); !ok {
			w.view.Peers = append(slices.Clone(w.view.Peers), spec.Peer{ID: node})
		}
		for i := range w.view.Endpoints {
			if e := &w.view.Endpoints[i]; slices.Contains(e.Addrs, addr(b)) {
				e.Node = node
			}
		}
	}
	w.view.Sort()
}

// can lists the modes that a data plane has.
func (h Harness) can() []string {
	return slices.DeleteFunc(slices.Clone(spec.BalanceModes), func(m string) bool { return m == h.Lacks })
}

// runPolicies: each policy is made, found again by another agent, and replaced by each other
// one. One that a data plane lacks is reported, and connections are balanced all the same.
func runPolicies(t *testing.T, h Harness) {
	w := newWorld(t, h)
	changes := [][]int{{100, 101, -102}, {100}, {-100}, {}, {101, 100, 102}}
	if h.Kernel && !h.Native {
		changes = [][]int{{-100, 101}, {}} // an emulated machine takes its time
	} else if h.Kernel {
		w.dual()
	}
	w.up()
	w.service(2, 100, 101, 102)
	w.converge()
	weights := map[int]string{100: "3", 101: "1", 102: "0"}
	for _, mode := range h.can() {
		for _, b := range []spec.Balance{{Mode: mode}, {Mode: mode, Affinity: time.Hour}, {Mode: mode, Weight: weightLabel}, {Mode: mode, Weight: weightLabel, Affinity: time.Minute}} {
			if h.Kernel && !h.Native && (b.Affinity == 0) == (b.Weight == "") {
				continue
			}
			w.service(2, 100, 101, 102)
			w.weigh(weights)
			w.options(2, b)
			w.converge()
			w.dp = h.New(t)
			w.settled()
			for _, bs := range changes {
				w.service(2, bs...)
				w.weigh(weights)
				w.options(2, b)
				w.converge()
			}
		}
	}
	w.service(2, 100, 101)
	w.converge()
	if h.Lacks != "" {
		w.options(2, spec.Balance{Mode: h.Lacks})
		for range 2 {
			ops := w.ops()
			if len(ops) == 0 {
				t.Fatalf("mode %s: nothing is left to do", h.Lacks)
			}
			for _, op := range ops {
				if err := w.dp.Apply(t.Context(), op); err == nil || !strings.Contains(err.Error(), h.Lacks) {
					t.Errorf("mode %s: error %v", h.Lacks, err)
				}
			}
			have, err := w.dp.Observe(t.Context(), w.want())
			if err != nil {
				t.Fatal(err)
			}
			if s, _ := have.Networks[0].Server(addr(2)); !s.Open || len(s.Takes()) != 2 {
				t.Errorf("mode %s: the virtual IP is not served: %+v", h.Lacks, s)
			}
		}
	}
	w.service(2, 100, 101)
	w.converge()
	w.remove(2)
	w.converge()
}

// clients gives the client's namespace n more addresses, from 150 on.
func (l *lab) clients(n int) []netip.Addr {
	var out []netip.Addr
	bits := map[bool]string{false: "/32", true: "/128"}[l.v6]
	for i := range n {
		a := l.at(150 + i)
		Sh(l.tb, "ip -n "+l.client()+" addr add "+a.String()+bits+" dev eth0"+map[bool]string{true: " nodad"}[l.v6])
		Sh(l.tb, fmt.Sprintf("ip -n %s route add %s%s dev v%d", l.world.ns(), a, bits, len(l.ns)-1))
		out = append(out, a)
	}
	return out
}

// whoFrom is who for a client of some address.
func whoFrom(ns string, from, to netip.Addr) (id string, err error) {
	d := net.Dialer{Timeout: soon, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))}
	err = nl.Do(ns, func() error {
		c, err := d.Dial("tcp", netip.AddrPortFrom(to, port).String())
		if err != nil {
			return err
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(soon))
		_ = c.(*net.TCPConn).SetLinger(0)
		s, err := bufio.NewReader(c).ReadString('\n')
		id, _, _ = strings.Cut(s, " ")
		return err
	})
	return id, err
}

// homes asks for each client n times where its connections go, and demands that it is one place.
func (l *lab) homes(t *testing.T, what string, clients []netip.Addr, n int) map[netip.Addr]string {
	t.Helper()
	out := map[netip.Addr]string{}
	for range n {
		for _, a := range clients {
			id, err := whoFrom(l.client(), a, l.at(2))
			if err != nil {
				t.Fatalf("%s: %s: %v", what, a, err)
			}
			if out[a] != "" && out[a] != id {
				t.Fatalf("%s: client %s reached %s and then %s", what, a, out[a], id)
			}
			out[a] = id
		}
	}
	return out
}

// testPolicies: what the options of a service change.
func testPolicies(t *testing.T, l *lab) {
	for name, fn := range map[string]func(*testing.T, *lab){
		"shares": testShares, "affinity": testAffinity, "changes": testOptions, "canary": testCanary,
	} {
		t.Run(name, func(t *testing.T) { fn(t, l) })
	}
}

// testAffinity: a client keeps its replica when others come, and gets another one at once when
// its own drains or dies, which it keeps when the old one is back.
func testAffinity(t *testing.T, l *lab) {
	n := 9
	if !l.h.Native {
		n = 4
	}
	clients := l.clients(n + 1)
	clients, fresh := clients[:n], clients[n]
	keep := func(was, is map[netip.Addr]string, gone string) {
		t.Helper()
		for a, id := range was {
			if id == gone && is[a] == gone || id != gone && is[a] != id {
				t.Errorf("client %s had %s, and has %s after %s left", a, id, is[a], gone)
			}
		}
	}
	modes := l.h.can()
	if !l.h.Native {
		modes = []string{spec.BalanceTurn}
	}
	for _, mode := range modes {
		// Another service each time would be another virtual IP: nothing is remembered of one
		// that lost all its backends.
		l.service(2)
		l.converge()
		b := spec.Balance{Mode: mode, Affinity: time.Minute}
		set := func(backends ...int) {
			t.Helper()
			l.service(2, backends...)
			l.options(2, b)
			l.converge()
		}
		set(101, 102)
		first := l.homes(t, mode+", at first", clients, 3)
		In(t, l.world.ns(), "nft list ruleset") // up to 1.0.6 it aborts over what it doesn't know
		if mode == spec.BalanceTurn && len(slices.Compact(slices.Sorted(maps.Values(first)))) != 2 {
			t.Errorf("clients of mode %s are all at one replica: %v", mode, first)
		}
		set(101, 102, 103)
		keep(first, l.homes(t, mode+", with a third replica", clients, 2), "")
		set(-101, 102, 103)
		drained := l.homes(t, mode+", while one drains", clients, 2)
		keep(first, drained, "1")
		set(101, 103)
		died := l.homes(t, mode+", after another died", clients, 2)
		keep(drained, died, "2")
		set(101, 102, 103)
		keep(died, l.homes(t, mode+", with all back", clients, 2), "")
	}
	// UDP flows of a client go to the same replica, too.
	id := ""
	for i := range 6 {
		u, err := dial(l.client(), "udp", 35000+i, l.at(2), port)
		if err != nil {
			t.Fatal(err)
		}
		got, _, _, err := ask(u, "hello", soon)
		u.Close()
		if err != nil || id != "" && got != id {
			t.Errorf("udp flow %d reached %q after %q: %v", i, got, id, err)
		}
		id = got
	}
	// It ends when nothing was opened for so long. IPVS looks once a minute.
	if !l.h.Native {
		return
	}
	l.options(2, spec.Balance{Affinity: time.Second})
	l.converge()
	first, err := whoFrom(l.client(), fresh, l.at(2))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "another replica after the affinity's end", func() error {
		time.Sleep(1100 * time.Millisecond)
		now, err := whoFrom(l.client(), fresh, l.at(2))
		if err == nil && now == first {
			err = fmt.Errorf("client %s still has replica %s", fresh, now)
		}
		return err
	})
}

// testShares: connections are spread by the mode and the weights.
func testShares(t *testing.T, l *lab) {
	n := 240
	if !l.h.Native {
		n = 24
	}
	count := func() map[string]int {
		t.Helper()
		out := map[string]int{}
		for range n {
			id, _, err := who(l.client(), l.at(2))
			if err != nil {
				t.Fatal(err)
			}
			out[id]++
		}
		return out
	}
	for _, mode := range l.h.can() {
		l.service(2, 101, 102, 103)
		l.weigh(map[int]string{101: "3", 102: "1", 103: "0"})
		l.options(2, spec.Balance{Mode: mode, Weight: weightLabel})
		l.converge()
		c := count()
		t.Logf("mode %s, weights 3, 1 and 0: %v", mode, c)
		if c["3"] != 0 {
			t.Errorf("mode %s: a replica of weight 0 got %d connections", mode, c["3"])
		}
		switch mode {
		case spec.BalanceTurn:
			if c["1"] != 3*n/4 {
				t.Errorf("mode %s: want %d connections to the first", mode, 3*n/4)
			}
		case spec.BalanceRandom: // five standard deviations
			if d := float64(c["1"] - 3*n/4); d*d > 25*float64(n)*3/16 {
				t.Errorf("mode %s: want about %d connections to the first", mode, 3*n/4)
			}
		case spec.BalanceHash:
			if len(c) != 1 {
				t.Errorf("mode %s: one client reached %v", mode, c)
			}
		}
	}
	// Only those that have weight 0 are left: they serve.
	l.service(2, 103)
	l.weigh(map[int]string{103: "0"})
	l.options(2, spec.Balance{Weight: weightLabel})
	l.converge()
	if id, _, err := who(l.client(), l.at(2)); err != nil || id != "3" {
		t.Errorf("the only replica has weight 0: reached %q, %v", id, err)
	}
	if slices.Contains(l.h.can(), spec.BalanceLeastConn) {
		l.service(2, 101, 102, 103)
		l.options(2, spec.Balance{Mode: spec.BalanceLeastConn})
		l.converge()
		open := map[string]int{}
		for range 12 {
			open[mustOpen(t, l.client(), 0, l.at(2)).id]++
		}
		if open["1"] != 4 || open["2"] != 4 || open["3"] != 4 {
			t.Errorf("12 open connections are at %v, want 4 each", open)
		}
	}
}

// testOptions: no connection fails, and none ends, while the options change.
func testOptions(t *testing.T, l *lab) {
	l.service(2, 101, 102, 103)
	l.converge()
	live := []*tcp{mustOpen(t, l.client(), 0, l.at(2)), mustOpen(t, l.client(), 0, l.at(2)), mustOpen(t, l.client(), 0, l.at(2))}
	var done, failed atomic.Int64
	var first atomic.Value
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if _, _, err := who(l.client(), l.at(2)); err != nil {
					failed.Add(1)
					first.CompareAndSwap(nil, err.Error())
				}
				done.Add(1)
			}
		})
	}
	changes := 0
	for range map[bool]int{true: 5, false: 1}[l.h.Native] {
		for _, mode := range l.h.can() {
			for _, b := range []spec.Balance{{Mode: mode}, {Mode: mode, Affinity: time.Minute}, {Mode: mode, Weight: weightLabel}} {
				l.weigh(map[int]string{101: "2", 102: "5", 103: "1"})
				l.options(2, b)
				l.pass()
				changes++
				n := done.Load()
				for end := time.Now().Add(2 * soon); done.Load() < n+20 && time.Now().Before(end); {
					time.Sleep(time.Millisecond)
				}
			}
		}
	}
	cancel()
	wg.Wait()
	t.Logf("%d connections during %d changes of the options, %d failed", done.Load(), changes, failed.Load())
	if failed.Load() > 0 || done.Load() < int64(changes) {
		t.Errorf("%d of %d connections failed, the first with %v", failed.Load(), done.Load(), first.Load())
	}
	l.options(2, spec.Balance{})
	l.converge()
	for _, c := range live {
		if err := c.echo("still here"); err != nil {
			t.Errorf("connection to %s from before the changes: %v", c.id, err)
		}
	}
}
