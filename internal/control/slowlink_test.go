package control

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// slowLink is a network link with a bandwidth and a latency in front of a node. All
// connections share it: what one has under way delays the others, as it does in a
// router's queue. Each connection has at most linkWindow bytes under way, and the
// sockets on both sides of the link keep little.
type slowLink struct {
	t       *testing.T
	ln      net.Listener
	latency time.Duration

	mu     sync.Mutex
	rate   int // bytes a second; 0: nothing gets through
	busy   [2]time.Time
	target string
	wg     sync.WaitGroup
}

const (
	linkChunk  = 8 << 10
	linkWindow = 64 << 10
)

func newSlowLink(t *testing.T, rate int, latency time.Duration) *slowLink {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &slowLink{t: t, ln: ln, rate: rate, latency: latency}
	l.wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			l.wg.Go(func() { l.serve(c) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		l.wg.Wait()
	})
	return l
}

// lead has the link end at an address. It returns the port on its other side.
func (l *slowLink) lead(to string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.target = to
	return l.ln.Addr().(*net.TCPAddr).Port
}

func (l *slowLink) serve(a net.Conn) {
	defer a.Close()
	l.mu.Lock()
	target := l.target
	l.mu.Unlock()
	b, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer b.Close()
	// The end of the test ends every connection, also one that is made at that moment.
	defer context.AfterFunc(l.t.Context(), func() { a.Close(); b.Close() })()
	for _, c := range []net.Conn{a, b} {
		_ = c.(*net.TCPConn).SetReadBuffer(linkWindow)
	}
	var wg sync.WaitGroup
	wg.Go(func() { l.carry(a, b, 0) })
	wg.Go(func() { l.carry(b, a, 1) })
	wg.Wait()
}

// arrival is when the link has carried n more bytes.
func (l *slowLink) arrival(n, direction int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.busy[direction].Before(now) {
		l.busy[direction] = now
	}
	if l.rate == 0 {
		return now.Add(time.Hour)
	}
	l.busy[direction] = l.busy[direction].Add(time.Duration(n) * time.Second / time.Duration(l.rate))
	return l.busy[direction].Add(l.latency)
}

func (l *slowLink) carry(from, to net.Conn, direction int) {
	type chunk struct {
		b  []byte
		at time.Time
	}
	under := make(chan chunk, linkWindow/linkChunk)
	l.wg.Go(func() {
		defer close(under)
		for {
			b := make([]byte, linkChunk)
			n, err := from.Read(b)
			if err != nil {
				return
			}
			under <- chunk{b[:n], l.arrival(n, direction)}
		}
	})
	// Ends both ways: neither side is half closed by the nodes.
	defer func() {
		from.Close()
		to.Close()
		for range under {
		}
	}()
	for c := range under {
		time.Sleep(time.Until(c.at))
		if _, err := to.Write(c.b); err != nil {
			return
		}
	}
}
