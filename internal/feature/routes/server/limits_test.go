package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestHeaderSize(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	for size, want := range map[int]int{maxHeaderBytes - 100: 200, maxHeaderBytes + 8192: 431} {
		res := r.raw("GET / HTTP/1.1\r\nHost: plain.test\r\nA: " + strings.Repeat("a", size) + "\r\n\r\n")
		if res.StatusCode != want {
			t.Errorf("%d bytes: %s", size, res.Status)
		}
	}
}

func TestSlowHeaders(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Header = short })
	half, _ := r.dial("GET / HTTP/1.1\r\nHost: plain.test\r\n")
	r.ends(half)
	mute := must(net.Dial("tcp", r.secure))
	defer mute.Close()
	_ = mute.SetDeadline(time.Now().Add(patience))
	r.ends(mute)
	unwanted, _ := r.dial("POST / HTTP/1.1\r\nHost: nobody.test\r\nContent-Length: 9\r\n\r\n")
	r.ends(unwanted)
}

func TestIdleClients(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t, func(l *Limits) { l.Idle = time.Second })
		r.read(r.client(version).Get("https://shop.test/"))
		r.eventually("the connection is closed", func() bool { return r.peers.count() == 0 })
	})
}

func TestStalledBody(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t, func(l *Limits) { l.Stall = time.Second })
		r.set(r.origin("a"))
		for _, size := range []int64{9, 1 << 20, -1} {
			in, out := io.Pipe()
			defer time.AfterFunc(patience, func() { out.Close() }).Stop() // a client without an answer waits for its body
			req := must(http.NewRequest("POST", "https://shop.test/", in))
			req.ContentLength = size
			if res := r.read(r.client(version).Do(req)); res.StatusCode != 408 {
				t.Errorf("a body of size %d: %s", size, res.Status)
			}
			out.Close()
		}
		if counts := r.TakeCounts().Tasks["a"]; counts.Errors != 0 {
			t.Errorf("the replica is blamed: %v", counts)
		}
	})
}

func TestStalledReader(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t, func(l *Limits) { l.Stall = time.Second })
		r.set(r.handler("a", func(w http.ResponseWriter, _ *http.Request) {
			for part, err := make([]byte, 1<<16), error(nil); err == nil; {
				_, err = w.Write(part)
			}
		}))
		c := r.client(version)
		c.Timeout = 0
		defer must(c.Get("https://shop.test/")).Body.Close()
		r.eventually("the request ends", func() bool { return r.member(0).active.Load() == 0 })
	})
}

func TestFinish(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	one, two, ws := r.client(1), r.client(2), r.webSocket()
	r.shares(one, 1)
	r.shares(two, 1)
	r.StopAccepting()
	if res := r.read(one.Post("https://shop.test/", "", nil)); res.StatusCode != 200 || !res.Close {
		t.Errorf("a kept HTTP/1 connection: %s, close %v", res.Status, res.Close)
	}
	if got := r.shares(two, 3); got["a"] != 3 {
		t.Errorf("a kept HTTP/2 connection: %v", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	done := make(chan struct{})
	go func() { r.Finish(ctx, 0); close(done) }()
	r.eventually("only the WebSocket is left", func() bool { return r.peers.count() == 1 })
	r.echoes(ws, ws)
	ws.Close()
	if <-done; ctx.Err() != nil {
		t.Error("the proxy doesn't finish after its last connection")
	}
}
