package server

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

// FuzzRoute: a server that decodes and cleans an accepted path finds it below the route that the proxy chose.
func FuzzRoute(f *testing.F) {
	for _, raw := range []string{"", "a", "a/b/c", "ab", "a/../b", "a%2Fb", "%61/b", "/a", "a/%2e%2e", `a\b`, "a;x/b", "%"} {
		f.Add("h.test:80", raw)
		f.Add("X.w.test.", raw)
	}
	f.Add("other.test", "a")
	var tab table
	tab.update(&wire.Update{Services: map[string]*wire.Service{"s": {}},
		Routes: routes("s", "h.test", "h.test/a", "h.test/a/b", "*.w.test", "*.w.test/a", "*.w.test/a/b")})
	f.Fuzz(func(t *testing.T, header, raw string) {
		host, ok := hostOf(header)
		if !ok {
			return
		}
		got, err := tab.find(host, "/"+raw)
		if err != nil || got == nil {
			return
		}
		if !must(path.Match(got.Host, host)) || strings.Count(host, ".") != strings.Count(got.Host, ".") {
			t.Errorf("the host %q has a route of %q", header, got.Host)
		}
		clean, want := path.Clean("/"+must(url.PathUnescape(raw)))+"/", ""
		for _, prefix := range []string{"/a", "/a/b"} {
			if strings.HasPrefix(clean, prefix+"/") {
				want = prefix
			}
		}
		if got.Path != want {
			t.Errorf("%q has the route %q, but means %q", "/"+raw, got.Path, clean)
		}
	})
}

// FuzzRequest: whatever a client sends, a replica gets only requests for its route, with the client's true address.
func FuzzRequest(f *testing.F) {
	const head = " HTTP/1.1\r\nHost: plain.test\r\n"
	f.Add("GET /" + head + "X-Forwarded-For: 192.0.2.9\r\nX_Real_IP: 192.0.2.9\r\nConnection: X-Real-Ip\r\n\r\n")
	f.Add("POST /a" + head + "Content-Length: 2\r\nExpect: 100-continue\r\n\r\nab")
	f.Add("POST /" + head + "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\nGET /" + head + "\r\n")
	f.Add("GET http://other.test/" + head + "Connection: upgrade\r\nUpgrade: h2c\r\n\r\n")
	f.Fuzz(func(t *testing.T, request string) {
		r := newRig(t)
		var wrong atomic.Pointer[http.Request]
		r.set(r.handler("web", func(_ http.ResponseWriter, got *http.Request) {
			host, _ := hostOf(got.Host)
			clients := append(got.Header.Values("X-Forwarded-For"), got.Header.Values("X-Real-Ip")...)
			if host != "plain.test" || strings.Join(clients, " ") != "127.0.0.1 127.0.0.1" || got.Header.Get("X_Real_IP") != "" {
				wrong.Store(got)
			}
		}))
		c, in := r.dial(request)
		// The proxy drops the request of a client that has left, and waits for the rest of an incomplete one.
		if req, err := http.ReadRequest(bufio.NewReader(strings.NewReader(request))); err == nil {
			if _, err := io.Copy(io.Discard, req.Body); err == nil {
				_, _ = in.Peek(1) // a timeout shows below
			}
		}
		_ = c.CloseWrite() // the proxy may have closed it
		if _, err := io.Copy(io.Discard, in); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the proxy neither responds nor closes the connection")
		}
		if got := wrong.Load(); got != nil {
			t.Errorf("the replica got a request for %q with %v", got.Host, got.Header)
		}
	})
}

// FuzzResponse: whatever a replica sends, the client gets at most one final response, without the replica's
// hop-by-hop headers.
func FuzzResponse(f *testing.F) {
	const ok = "HTTP/1.1 200 OK\r\nKeep-Alive: timeout=5\r\nContent-Length: 2\r\n\r\nab"
	for _, response := range []string{"", ok, ok + ok, ok[:len(ok)-1], "HTTP/1.1 103 Early Hints\r\n\r\n" + ok,
		"HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\n", "HTTP/1.0 099 x\r\n\r\n",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: A\r\n\r\n1\r\na\r\n0\r\nA: b\r\n\r\n"} {
		f.Add(response)
	}
	f.Fuzz(func(t *testing.T, response string) {
		r := newRig(t)
		r.set(r.script("web", func(c *net.TCPConn, in *bufio.Reader) {
			if _, err := http.ReadRequest(in); err == nil {
				_, _ = io.WriteString(c, response) // the proxy may refuse it before its end
			}
		}))
		_, in := r.dial("GET / HTTP/1.1\r\nHost: plain.test\r\nConnection: close\r\n\r\n")
		for final := false; !final; {
			resp, err := http.ReadResponse(in, nil)
			if err == nil {
				_, err = io.Copy(io.Discard, resp.Body)
			}
			if errors.Is(err, io.ErrUnexpectedEOF) {
				return // the proxy passes the failure of a body on
			} else if err != nil {
				t.Fatalf("the client can't read the response: %v", err)
			}
			if resp.StatusCode == http.StatusSwitchingProtocols || resp.Header["Keep-Alive"] != nil {
				t.Fatalf("the client got %s with %v", resp.Status, resp.Header)
			}
			final = resp.StatusCode >= http.StatusOK
		}
		if rest, _ := io.ReadAll(in); len(rest) > 0 {
			t.Errorf("after the response the client got %q", rest)
		}
	})
}
