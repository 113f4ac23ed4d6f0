package server

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

// hanging returns a replica that sends a text, and nothing more.
func (r *rig) hanging(name, start string, arrived chan<- bool) wire.Replica {
	return r.script(name, func(c *net.TCPConn, in *bufio.Reader) {
		_, _ = http.ReadRequest(in)
		_, _ = io.WriteString(c, start)
		arrived <- true
		_, _ = in.ReadByte()
	})
}

func TestSilenceIsAFailure(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\n"
	for start, errors := range map[string]uint64{
		"": 1, head: 1, head + "Content-Length: 9\r\n\r\npart": 1, head + "Transfer-Encoding: chunked\r\n\r\n": 1,
		head + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n": 0, head + "Content-Type: text/event-stream\r\n\r\n": 0,
	} {
		r, arrived := newRig(t, func(l *Limits) { l.Silence = time.Millisecond }), make(chan bool, 1)
		r.set(r.hanging("a", start, arrived))
		c, in := r.dial("GET / HTTP/1.1\r\nHost: plain.test\r\n\r\n")
		if <-arrived; errors == 0 {
			resp := must(http.ReadResponse(in, nil))
			if resp.Header["Content-Type"] == nil {
				must(resp.Body.Read(make([]byte, 1)))
			}
		}
		time.Sleep(short) // the silence
		c.Close()
		r.eventually("the request ends", func() bool { return r.member(0).active.Load() == 0 })
		if got := r.TakeCounts().Tasks["a"]; got != (wire.TaskCounts{Requests: 1, Errors: errors}) {
			t.Errorf("after %q: %+v", start, got)
		}
	}
}

// TestHangingReplicaIsLeftOut has clients that never give up.
func TestHangingReplicaIsLeftOut(t *testing.T) {
	r, arrived := newRig(t, func(l *Limits) { l.Reach = short }), make(chan bool, maxFailures)
	hangs := r.hanging("hangs", "", arrived)
	r.set(hangs)
	for range maxFailures {
		r.dial("GET / HTTP/1.1\r\nHost: plain.test\r\n\r\n")
	}
	r.eventually("the requests count as waiting", func() bool { return r.Status().Waiting["hangs"] == maxFailures })
	r.set(hangs, r.origin("a"))
	if got := r.shares(r.client(2), 10); got["a"] != 10 || fmt.Sprint(r.Status().Failing) != "[hangs]" {
		t.Errorf("answers: %v; %+v", got, r.Status())
	}
}

func TestCanaryByChanceAndCookie(t *testing.T) {
	r := newRig(t)
	canary := r.origin("new")
	canary.Canary = true
	s := wire.Service{Replicas: []wire.Replica{r.origin("old"), canary}, Canary: 50}
	r.setService(s)
	seen, c := map[string]bool{}, r.client(2)
	for i := range 200 { // a client with a rhythm
		seen[fmt.Sprint(i%2, r.shares(c, 1))] = true
	}
	if len(seen) != 4 {
		t.Errorf("the share has a rhythm: %v", seen)
	}
	versions := map[string]*http.Client{}
	for len(versions) < 2 {
		b := r.browser()
		got := r.shares(b, 13)
		if len(got) != 1 {
			t.Fatalf("one page comes from %v", got)
		}
		for name := range got {
			versions[name] = b
		}
	}
	s.Canary = 90
	if r.setService(s); r.shares(versions["new"], 5)["new"] != 5 {
		t.Error("a larger share has moved a browser back")
	}
}

// TestLoginStaysWithItsClient has a server that keeps a login for the connection, as with NTLM.
func TestLoginStaysWithItsClient(t *testing.T) {
	r := newRig(t)
	server := func(c *net.TCPConn, in *bufio.Reader) {
		for status := 401; ; {
			req, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			if req.Header["Authorization"] != nil {
				status = 200
			}
			fmt.Fprintf(c, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n", status)
		}
	}
	r.set(r.script("a", server), r.script("b", server))
	for _, scheme := range []string{"Negotiate", "ntlm"} {
		alice, in := r.dial("GET / HTTP/1.1\r\nHost: plain.test\r\nAuthorization: " + scheme + " x\r\n\r\n")
		for range 4 {
			if res := r.read(http.ReadResponse(in, nil)); res.StatusCode != 200 {
				t.Fatalf("the login is lost: %s", res.Status)
			}
			if res := r.ask("/"); res.StatusCode != 401 {
				t.Fatalf("another client has the login: %s", res.Status)
			}
			must(io.WriteString(alice, "GET / HTTP/1.1\r\nHost: plain.test\r\n\r\n"))
		}
	}
}

func TestRequestsWaitForARestart(t *testing.T) {
	r := newRig(t)
	r.setService(wire.Service{Wanted: true})
	_, in := r.dial("POST / HTTP/1.1\r\nHost: plain.test\r\nContent-Length: 2\r\n\r\nhi")
	s := r.table.services["shop"]
	r.eventually("the request waits", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.changed != nil
	})
	r.setService(wire.Service{Wanted: true, Replicas: []wire.Replica{r.origin("a")}})
	if res := r.read(http.ReadResponse(in, nil)); res.seen.Body != "hi" {
		t.Error(res.Status)
	}
	r = newRig(t, func(l *Limits) { l.Hold = short })
	if r.setService(wire.Service{Wanted: true}); r.ask("/").StatusCode != 503 {
		t.Error("a request waits for ever")
	}
}

func TestFormerPort(t *testing.T) {
	r := newRig(t)
	old := r.refusing("old")
	old.Addrs[80], old.Former = r.origin("former").Addrs[port], map[uint16]uint16{port: 80}
	refusing := old.Addrs[port]
	for i, want := range []string{"former", "present", ""} {
		if old.Addrs = (map[uint16]netip.AddrPort{80: old.Addrs[80], port: refusing}); i == 1 {
			old.Addrs[port] = r.origin("present").Addrs[port]
		}
		if r.set(old); r.ask("/").seen.Name != want {
			t.Errorf("step %d: want an answer of %q", i, want)
		}
	}
}

func TestClientsLeaveWithTheAddress(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t)
		r.set(r.origin("a"))
		c := r.client(version)
		r.shares(c, 1)
		r.change(wire.Update{Settings: wire.Settings{Left: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}})
		if got := r.Status().Leaving; got != 1 {
			t.Errorf("%d connections have to leave", got)
		}
		r.shares(c, 1)
		r.eventually("the client has left", func() bool { return r.Status().Leaving == 0 && r.peers.count() == 0 })
	})
}

// TestServerClosesWithoutSaying is uWSGI's --http-socket, which takes a moment to close.
func TestServerClosesWithoutSaying(t *testing.T) {
	r := newRig(t)
	r.set(r.script("a", func(c *net.TCPConn, in *bufio.Reader) {
		_, _ = http.ReadRequest(in)
		_, _ = io.WriteString(c, ok)
		_ = c.SetReadDeadline(time.Now().Add(time.Millisecond))
		_, _ = in.ReadByte()
	}))
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			c := r.client(1)
			for range 100 {
				if res := r.read(c.Post("https://shop.test/", "", nil)); res.StatusCode != 200 {
					t.Error(res.Status)
					return
				}
			}
		})
	}
	clients.Wait()
}

func TestReplicaDecidesOnExpect(t *testing.T) {
	r := newRig(t)
	r.set(r.handler("a", func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/refuse" && req.Header["Expect"] != nil {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		_, _ = io.Copy(w, req.Body)
	}))
	const rest = " HTTP/1.1\r\nHost: plain.test\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
	if _, in := r.dial("PUT /refuse" + rest); must(http.ReadResponse(in, nil)).StatusCode != 413 {
		t.Error("the client isn't refused before it sends")
	}
	c, in := r.dial("PUT /take" + rest)
	if resp := must(http.ReadResponse(in, nil)); resp.StatusCode != 100 {
		t.Fatal(resp.Status)
	}
	must(io.WriteString(c, "hi"))
	if res := r.read(http.ReadResponse(in, nil)); res.text != "hi" {
		t.Error(res.Status)
	}
}

// TestCallAboveGoAwayIsRepeated has a server that declares its first stream unread, as nginx does after 1,000.
func TestCallAboveGoAwayIsRepeated(t *testing.T) {
	r := newRig(t)
	var conns atomic.Int32
	r.set(r.script("a", func(c *net.TCPConn, in *bufio.Reader) {
		first, f := conns.Add(1) == 1, http2.NewFramer(c, in)
		_, _ = in.Discard(len(http2.ClientPreface))
		_ = f.WriteSettings()
		var body []byte
		for {
			frame, err := f.ReadFrame()
			if err != nil {
				return
			}
			data, isData := frame.(*http2.DataFrame)
			if !isData {
				continue
			}
			if body = append(body, data.Data()...); first {
				_ = f.WriteGoAway(0, http2.ErrCodeNo, nil)
			} else if data.StreamEnded() {
				var block bytes.Buffer
				_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: ":status", Value: "200"})
				_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: data.StreamID, BlockFragment: block.Bytes(), EndHeaders: true})
				_ = f.WriteData(data.StreamID, true, body)
			}
		}
	}))
	res := r.read(r.client(2).Post("https://shop.test/a.B/C", "application/grpc", io.MultiReader(strings.NewReader("message"))))
	if res.text != "message" || conns.Load() != 2 {
		t.Errorf("%s after %d connections: %q", res.Status, conns.Load(), res.text)
	}
}
