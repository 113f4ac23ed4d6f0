package process

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// connectWithin returns both ends of a new connection in a namespace.
func connectWithin(t *testing.T, ns, addr string) (client, server net.Conn) {
	t.Helper()
	if err := nl.Do(ns, func() error {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return err
		}
		defer l.Close()
		if client, err = net.Dial("tcp", addr); err == nil {
			server, err = l.Accept()
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

func TestUnreadConnections(t *testing.T) {
	f := setup(t)
	k := f.running("sleep", "1000")
	want := func(n int, maxIdle time.Duration, when string) {
		t.Helper()
		f.eventually(fmt.Sprintf("%d unread connections %s", n, when), func() bool {
			var got []uint64
			err := nl.Do(k.Netns, func() (err error) {
				got, err = nl.UnreadConnections(maxIdle)
				return err
			})
			return err == nil && len(got) == n
		})
	}
	for _, addr := range []string{"127.0.0.1:80", "[::1]:80"} {
		client, server := connectWithin(t, k.Netns, addr)
		want(2, time.Hour, "before the request") // both ends
		want(0, 10*time.Millisecond, "after a silence")
		if _, err := io.WriteString(client, "a"); err != nil {
			t.Fatal(err)
		}
		want(1, time.Hour, "before the request is read")
		if _, err := server.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		want(0, time.Hour, "after the request is read")
	}
}

// TestStopAwaitsFirstRequest: a client that has just connected has time to send its request, and one that
// sends none doesn't prevent the stop.
func TestStopAwaitsFirstRequest(t *testing.T) {
	f := setup(t)
	k := f.running("sleep", "1000")
	connected := time.Now()
	connectWithin(t, k.Netns, "127.0.0.1:80")
	if err := f.Stop(f.ctx(), k.ID, "TERM", time.Minute); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(connected); took < firstRequestTime*9/10 {
		t.Errorf("the task was stopped %s after a client connected, want %s", took, firstRequestTime)
	}
	f.exited(k)
}
