package backends

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

var server = netip.MustParseAddrPort("192.0.2.7:5432")

// fakeServer answers connections with an error, or accepts them.
type fakeServer struct {
	err   atomic.Pointer[error]
	dials atomic.Int64
}

func (f *fakeServer) set(err error) { f.err.Store(&err) }

func (f *fakeServer) dial(ctx context.Context, _ netip.AddrPort) (net.Conn, error) {
	f.dials.Add(1)
	err := *f.err.Load()
	if os.IsTimeout(err) {
		<-ctx.Done()
	}
	if err != nil {
		return nil, err
	}
	c, _ := net.Pipe()
	return c, nil
}

func running(t *testing.T, f *fakeServer, every time.Duration) *Checker {
	t.Helper()
	c := NewChecker(f.dial, func() {})
	c.Want(Paces{server: {Every: every, Spread: every > Interval}})
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return c
}

func TestVerdicts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := &fakeServer{}
		f.set(syscall.ECONNREFUSED)
		c := running(t, f, Interval)
		const soon = Interval + time.Millisecond
		for i, step := range []struct {
			err  error
			wait time.Duration
			want Verdict
		}{
			{syscall.ECONNREFUSED, time.Minute, Verdict{Why: "connection refused"}},
			{nil, soon, Verdict{Up: true, Reached: true}},
			{os.ErrDeadlineExceeded, 2 * timeout, Verdict{Up: true, Reached: true}},
			{os.ErrDeadlineExceeded, soon, Verdict{Why: "connection timed out", Reached: true}},
			{os.ErrDeadlineExceeded, lostAfter, Verdict{Why: "connection timed out", Reached: true, Lost: true}},
			{nil, soon + timeout, Verdict{Up: true, Reached: true}},
		} {
			f.set(step.err)
			time.Sleep(step.wait)
			if got, ok := c.Verdict(server); !ok || got != step.want || c.Pending() {
				t.Errorf("step %d: %+v, %t, want %+v", i, got, ok, step.want)
			}
		}
		c.Want(nil)
		time.Sleep(soon)
		dials := f.dials.Load()
		time.Sleep(time.Minute)
		if _, ok := c.Verdict(server); ok || f.dials.Load() != dials {
			t.Error("a server that nobody wants is still checked")
		}
	})
}

func TestManyNodesDontFloodAServer(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const nodes = 1000
		f := &fakeServer{}
		f.set(nil)
		for range nodes {
			running(t, f, IntervalFor(nodes))
		}
		for second := range 30 {
			time.Sleep(time.Second)
			if n := f.dials.Swap(0); n > 2*maxRate || n == 0 {
				t.Errorf("second %d: %d checks, want about %d", second, n, maxRate)
			}
		}
	})
}

func TestAShorterIntervalAppliesAtOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := &fakeServer{}
		f.set(nil)
		c := running(t, f, Interval)
		c.Want(Paces{server: {Every: time.Hour}})
		time.Sleep(time.Minute)
		f.set(syscall.ECONNREFUSED)
		c.Want(Paces{server: {Every: Interval}})
		time.Sleep(time.Millisecond)
		if v, _ := c.Verdict(server); v.Up || f.dials.Load() > 2+tries {
			t.Errorf("%+v after %d connections", v, f.dials.Load())
		}
	})
}

// TestAProgramSeesNoCheck: MariaDB blocks a host after 100 connections without a login.
func TestAProgramSeesNoCheck(t *testing.T) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	at, c := netip.MustParseAddrPort(ln.Addr().String()), NewChecker(System().Dial, nil)
	const checks = 50
	for range checks {
		if err := c.check(t.Context(), at); err != nil {
			t.Fatal(err)
		}
	}
	seen := 0
	for _ = ln.SetDeadline(time.Now().Add(100 * time.Millisecond)); ; seen++ {
		conn, err := ln.Accept()
		if err != nil {
			break
		}
		_ = conn.Close()
	}
	if seen > checks/10 { // a machine that stalls for 200 ms completes one
		t.Errorf("the program has got %d of %d checks", seen, checks)
	}
}

type fakeKernel struct{ Table }

func (k *fakeKernel) Read() (Table, error) { return k.Table, nil }

func (k *fakeKernel) Set(want Servers, _ Table) error {
	k.Table = Table{Exists: len(want) > 0, Servers: want}
	return nil
}

func TestTranslationsLinger(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		old, fresh := StandIn{"sho1", netip.MustParseAddr("10.0.0.3"), 0}, StandIn{"sho2", netip.MustParseAddr("10.0.0.3"), 0}
		k := &fakeKernel{Table{Exists: true, Servers: Servers{old: server}}}
		target := &Target{Kernel: k}
		pass := func(complete bool, servers, want Servers) {
			t.Helper()
			state := State{Complete: complete, Table: Table{Servers: servers}}
			have, _ := target.Observe(t.Context(), state)
			ops, _ := target.Diff(state, have, time.Now())
			for _, op := range ops {
				if err := target.Apply(t.Context(), op); err != nil {
					t.Fatal(err)
				}
			}
			if !maps.Equal(k.Servers, want) || k.Exists != (len(want) > 0) {
				t.Fatalf("the table is %+v, want %v", k.Table, want)
			}
			time.Sleep(linger)
		}
		both := Servers{old: server, fresh: server}
		pass(false, Servers{fresh: server}, both)
		pass(false, nil, both)
		pass(true, Servers{fresh: server}, both)
		pass(true, nil, Servers{fresh: server})
		pass(true, nil, nil)
	})
}
