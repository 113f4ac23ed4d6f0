package dns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// The tests of this file that use a fakeNet run on synctest's clock, so the machine's load doesn't
// matter. That clock stands still while a goroutine spins: a test that times out has found a spin.

// fakeNet is a server whose resolvers are named by letters, and behave accordingly:
// g is good, s is silent, c has a closed port, r refuses, n knows no name, l loses each first packet,
// w is slow.
type fakeNet struct {
	*Server
	dialTime time.Duration
	back     atomic.Bool // silent resolvers answer
	lost     sync.Map    // names that l has lost
	silent   atomic.Int64
}

// newFakeNet takes as long for a socket as an agent on a busy machine.
func newFakeNet(t *testing.T, sockets int) *fakeNet {
	n := &fakeNet{dialTime: 300 * time.Microsecond}
	n.Server = NewServer(Config{Dial: n.dial})
	n.forward.sockets, n.forward.turns = newTurns(sockets, sockets), newTurns(1, 1)
	t.Cleanup(func() {
		n.Close()
		allFree(t, n.forward.sockets)
		allFree(t, n.forward.turns)
	})
	return n
}

func (n *fakeNet) dial(ctx context.Context, _, _ string, to netip.AddrPort) (net.Conn, error) {
	time.Sleep(n.dialTime)
	kind := to.Addr().As4()[3]
	if kind == 'c' {
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go func() {
		b, req := make([]byte, 512), new(mdns.Msg)
		if size, err := server.Read(b); err != nil || req.Unpack(b[:size]) != nil {
			return
		}
		m, name := new(mdns.Msg).SetReply(req), req.Question[0].Name
		switch kind {
		case 's':
			if n.silent.Add(1); !n.back.Load() {
				return
			}
		case 'l':
			if _, again := n.lost.LoadOrStore(lower(name), true); !again {
				return
			}
		case 'w':
			select {
			case <-time.After(1500 * time.Millisecond):
			case <-ctx.Done():
			}
		case 'r':
			m.Rcode = mdns.RcodeRefused
		case 'n':
			m.Rcode = mdns.RcodeNameError
		}
		if m.Rcode == mdns.RcodeSuccess {
			m.Answer = []mdns.RR{addressRR(name, to.Addr(), mdns.TypeA)}
		}
		if b, err := m.Pack(); err == nil {
			_, _ = server.Write(b)
		}
	}()
	return client, nil
}

// burst has one task ask for different names at once, and counts the answers by their rcode.
func (n *fakeNet) burst(resolvers, domain string, names int) map[int]int {
	up := &upstreams{who: new(asking)}
	for i, kind := range []byte(resolvers) {
		up.servers = append(up.servers, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, kind}), uint16(53+i)))
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	rcodes := map[int]int{}
	for i := range names {
		wg.Go(func() {
			m, _ := n.forward.answer(context.Background(), up, new(mdns.Msg).SetQuestion(fmt.Sprintf("n%d.%s.", i, domain), mdns.TypeA))
			mu.Lock()
			defer mu.Unlock()
			rcodes[m.Rcode]++
		})
	}
	wg.Wait()
	return rcodes
}

// TestSettledNamesNoTimeInThePast: the caller waits until that time.
func TestSettledNamesNoTimeInThePast(t *testing.T) {
	now := time.Now()
	silent := try{running: 1, silent: true, patience: minSilent, asked: now.Add(-time.Second)}
	if over, at := settled([]try{silent}, now); over || !at.IsZero() {
		t.Errorf("over: %t, in %s", over, at.Sub(now))
	}
}

// TestSilentResolversAreWaitedFor until the question's end, also once they are known to be silent.
func TestSilentResolversAreWaitedFor(t *testing.T) {
	for _, resolvers := range []string{"s", "ss", "cs", "sc"} {
		bubbletest.Run(t, func(t *testing.T) {
			n := newFakeNet(t, maxSockets)
			for range 6 {
				start := time.Now()
				if got := n.burst(resolvers, "test", 1); got[mdns.RcodeServerFailure] != 1 || time.Since(start) != forwardTimeout {
					t.Errorf("%s: rcodes %v after %s", resolvers, got, time.Since(start))
				}
			}
		})
	}
}

// TestOneGoodResolverAnswersABurst, whatever the others do, and also with fewer sockets than names.
func TestOneGoodResolverAnswersABurst(t *testing.T) {
	const names = 3000
	for _, tc := range []struct {
		resolvers      string
		sockets, rcode int
	}{
		{"sg", maxSockets, mdns.RcodeSuccess}, {"sssg", maxSockets, mdns.RcodeSuccess}, {"crsg", maxSockets, mdns.RcodeSuccess},
		{"sl", maxSockets, mdns.RcodeSuccess}, {"sn", maxSockets, mdns.RcodeNameError}, {"ssg", 2048, mdns.RcodeSuccess},
		{"wn", maxSockets, mdns.RcodeSuccess},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			if got := newFakeNet(t, tc.sockets).burst(tc.resolvers, "test", names); got[tc.rcode] != names {
				t.Errorf("%+v: rcodes %v", tc, got)
			}
		})
	}
}

// TestAMuteResolverGetsPartOfAFlood, and all questions again once it answers.
func TestAMuteResolverGetsPartOfAFlood(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newFakeNet(t, maxSockets)
		if got := n.burst("sg", "test", taskForwards); got[mdns.RcodeSuccess] != taskForwards || n.silent.Load() > taskForwards/2 {
			t.Errorf("rcodes %v, and the silent resolver got %d questions", got, n.silent.Load())
		}
		n.back.Store(true)
		time.Sleep(muteWindow)
		if got := n.burst("sn", "corp", 500); got[mdns.RcodeSuccess] != 500 {
			t.Errorf("names that only the first resolver knows: rcodes %v", got)
		}
	})
}

// TestFloodsLeaveSocketsForOthers: tasks whose only resolver is silent want more than there are.
func TestFloodsLeaveSocketsForOthers(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newFakeNet(t, 512)
		var floods sync.WaitGroup
		defer floods.Wait()
		for i := range 3 {
			floods.Go(func() { n.burst("s", fmt.Sprint("flood", i), 1000) })
		}
		for i := range 8 {
			time.Sleep(400 * time.Millisecond)
			start := time.Now()
			if got := n.burst("g", fmt.Sprint("other", i), 10); got[mdns.RcodeSuccess] != 10 || time.Since(start) > 50*time.Millisecond {
				t.Errorf("rcodes %v after %s", got, time.Since(start))
			}
		}
	})
}

// TestAQuestionThatWasNeverSent fails like any other when its time in the queue is over.
func TestAQuestionThatWasNeverSent(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newFakeNet(t, maxSockets)
		n.dialTime = time.Second
		if got := n.burst("g", "test", 10); got[mdns.RcodeSuccess] != 4 || got[mdns.RcodeServerFailure] != 6 {
			t.Errorf("rcodes %v", got)
		}
	})
}

// TestAFloodOverTCPCountsForItsTask, so it leaves room for the questions of another.
func TestAFloodOverTCPCountsForItsTask(t *testing.T) {
	const most = 8
	s := NewServer(by(upstream(t, says("192.0.2.1", 300))))
	t.Cleanup(s.Close)
	s.forwards = newTurns(2*most, most)
	s.SetZone(emptyZone)
	flooder := &Asker{Upstreams: []netip.AddrPort{upstream(t, nil).addr}}
	c, err := mdns.Dial("tcp", serve(t, s, func() *Asker { return flooder }))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range tcpPipeline {
		if err := c.WriteMsg(new(mdns.Msg).SetQuestion(fmt.Sprintf("n%d.test.", i), mdns.TypeA)); err != nil {
			t.Fatal(err)
		}
	}
	for end := time.Now().Add(20 * time.Second); s.forwards.used() < most; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d questions are being forwarded, want %d", s.forwards.used(), most)
		}
	}
	if r := ask(t, serve(t, s, func() *Asker { return both }), "udp", "example.com", mdns.TypeA); describe(r) != "NOERROR 192.0.2.1" {
		t.Errorf("another task: %v", r)
	}
}
