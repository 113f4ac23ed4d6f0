package server

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoalnet/shoal/internal/feature/routes/proxytest"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

func (r *rig) webSocket() *websocket.Conn {
	c := must(tls.Dial("tcp", r.secure, &tls.Config{ServerName: "shop.test", RootCAs: r.roots}))
	r.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	return must(websocket.NewClient(must(websocket.NewConfig("wss://shop.test/ws", "https://shop.test")), c))
}

func (r *rig) echoes(to io.Writer, from io.Reader) {
	r.Helper()
	got := make([]byte, 5)
	_, err := io.WriteString(to, "hello")
	if err == nil {
		_, err = io.ReadFull(from, got)
	}
	if err != nil || string(got) != "hello" {
		r.Fatalf("echo: %q, %v", got, err)
	}
}

// ends wants the proxy to close a connection.
func (r *rig) ends(c io.Reader) {
	r.Helper()
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		r.Fatal("the connection stays open")
	}
}

// duplex opens a stream in both directions.
func (r *rig) duplex(version int) (io.WriteCloser, io.Reader) {
	in, out := io.Pipe()
	resp := must(r.client(version).Post("https://shop.test/duplex", "", in))
	r.Cleanup(func() { out.Close(); resp.Body.Close() })
	return out, resp.Body
}

func (r *rig) grpcOrigin(name string) wire.Replica {
	ln, srv := listen(r), grpc.NewServer()
	pb.RegisterTestServiceServer(srv, proxytest.Calls{Name: name})
	go func() { _ = srv.Serve(ln) }()
	r.Cleanup(srv.Stop)
	return replicaAt(name, ln.Addr().String())
}

func (r *rig) grpcClient() (context.Context, pb.TestServiceClient) {
	c := must(grpc.NewClient("passthrough:///"+r.secure, grpc.WithAuthority("shop.test"), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: r.roots}))))
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	r.Cleanup(func() { cancel(); c.Close() })
	return ctx, pb.NewTestServiceClient(c)
}

func TestBodies(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t)
		r.set(r.origin("a"))
		r.member(0).keeps.Store(true)
		c, peers := r.client(version), map[string]bool{}
		for _, size := range []int{0, 1, maxHeld, maxHeld + 1, 1 << 20} {
			text := strings.Repeat(rand.Text(), size/26+1)[:size]
			for _, body := range []io.Reader{strings.NewReader(text), io.MultiReader(strings.NewReader(text))} {
				req := must(http.NewRequest("PUT", "https://shop.test/", body))
				req.Header.Set("Expect", "100-continue")
				res := r.read(c.Do(req))
				if peers[res.seen.Peer] = true; res.seen.Body != text || res.ProtoMajor != version || res.Close {
					t.Errorf("%d bytes from a %T: %s, %d arrived, close %v", size, body, res.Status, len(res.seen.Body),
						res.Close)
				}
			}
		}
		if len(peers) > 5 {
			t.Errorf("10 requests took %d connections to the replica", len(peers))
		}
	})
}

func TestResponses(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t)
		c := r.client(version)
		answer := func(text string) {
			r.set(r.script(rand.Text(), func(c *net.TCPConn, in *bufio.Reader) {
				if _, err := http.ReadRequest(in); err == nil {
					_, _ = io.WriteString(c, strings.ReplaceAll(text, "\n", "\r\n"))
				}
			}))
		}
		answer("HTTP/1.0 200 OK\nConnection: Hop\nHop: 1\nSet-Cookie: a\nSet-Cookie: b\n\n<html>")
		if res := r.read(c.Get("https://shop.test/")); res.text != "<html>" || len(res.Header["Set-Cookie"]) != 2 ||
			res.Header["Hop"] != nil || res.Header["Content-Type"] != nil {
			t.Errorf("a body up to the connection's end: %q, %v", res.text, res.Header)
		}
		answer("HTTP/1.1 200 OK\nContent-Length: 7\n\n")
		if res := r.read(c.Head("https://shop.test/")); res.ContentLength != 7 {
			t.Errorf("HEAD: length %d", res.ContentLength)
		}
		for _, announced := range []string{"Trailer: Sum\n", ""} {
			answer("HTTP/1.1 200 OK\n" + announced + "Transfer-Encoding: chunked\n\n2\nhi\n0\nSum: 7\n\n")
			if res := r.read(c.Get("https://shop.test/")); res.text != "hi" || res.Trailer.Get("Sum") != "7" {
				t.Errorf("trailers after %q: %q, %v", announced, res.text, res.Trailer)
			}
		}
		answer("HTTP/1.1 103 Early Hints\nLink: </a>\n\nHTTP/1.1 204 No Content\n\n")
		var hint string
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
			Got1xxResponse: func(_ int, h textproto.MIMEHeader) error { hint = h.Get("Link"); return nil }})
		res := r.read(c.Do(must(http.NewRequestWithContext(ctx, "GET", "https://shop.test/", nil))))
		if hint != "</a>" || res.StatusCode != 204 || res.Header["Link"] != nil {
			t.Errorf("early hints: %q, then %s %v", hint, res.Status, res.Header)
		}
		for _, bad := range []string{
			"SSH-2.0\n", "HTTP/1.1 099 x\n\n", "HTTP/1.1 101 x\nUpgrade: a\n\n", strings.Repeat("HTTP/1.1 100 x\n\n", 99),
			"HTTP/1.1 200 OK\nA: " + strings.Repeat("a", 2*maxHeaderBytes) + "\n\n",
			"HTTP/1.1 200 OK\nContent-Length: 1\nContent-Length: 2\n\nab",
		} {
			answer(bad)
			if res := r.read(c.Get("https://shop.test/")); res.StatusCode != 502 {
				t.Errorf("%.40q: %s", bad, res.Status)
			}
		}
		for _, cut := range []string{"Content-Length: 9\n\nhi", "Transfer-Encoding: chunked\n\n2\nhi\n"} {
			answer("HTTP/1.1 200 OK\n" + cut)
			resp, err := c.Get("https://shop.test/")
			if err == nil {
				_, err = io.ReadAll(resp.Body)
				resp.Body.Close()
			}
			if err == nil {
				t.Errorf("%q passes for a whole response", cut)
			}
		}
	})
}

// TestEarlyResponse: a replica refuses an upload that hasn't ended, as in Go's issue 40747.
func TestEarlyResponse(t *testing.T) {
	r := newRig(t)
	r.set(r.script("a", func(c *net.TCPConn, in *bufio.Reader) {
		if req, err := http.ReadRequest(in); err == nil && req.Method == "PUT" {
			_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nContent-Length: 2\r\n\r\nno")
			_, _ = io.Copy(io.Discard, in)
		}
	}))
	const rest = " / HTTP/1.1\r\nHost: plain.test\r\nContent-Length: 9999999\r\n\r\nsome"
	for method, want := range map[string]int{"PUT": 413, "POST": 502} {
		if res := r.raw(method + rest); res.StatusCode != want || !res.Close {
			t.Errorf("%s: %s, close %v", method, res.Status, res.Close)
		}
	}
}

func TestGRPC(t *testing.T) {
	r := newRig(t)
	r.set(r.refusing("down"), r.grpcOrigin("a"), r.grpcOrigin("b"))
	ctx, client := r.grpcClient()
	servers, payload := map[string]int{}, bytes.Repeat([]byte("x"), 200_000)
	for range 10 {
		var trailer metadata.MD
		resp, err := client.UnaryCall(ctx, &pb.SimpleRequest{Payload: &pb.Payload{Body: payload}}, grpc.Trailer(&trailer))
		if err != nil || !bytes.Equal(resp.Payload.Body, payload) || trailer["client"][0] != "[127.0.0.1]" {
			t.Fatalf("call: %v, trailer %v", err, trailer)
		}
		servers[resp.ServerId]++
	}
	if servers["a"] < 3 || servers["b"] < 3 {
		t.Errorf("the calls of one connection went to %v", servers)
	}
	// A status without a message, as in Traefik's issue 4181.
	for _, code := range []codes.Code{codes.NotFound, codes.Internal} {
		_, err := client.UnaryCall(ctx, &pb.SimpleRequest{ResponseStatus: &pb.EchoStatus{Code: int32(code), Message: "m"}})
		if s := status.Convert(err); s.Code() != code || s.Message() != "m" {
			t.Errorf("got %v, want %s", err, code)
		}
	}
	if tasks := r.TakeCounts().Tasks; tasks["a"].Errors+tasks["b"].Errors != 1 {
		t.Errorf("only Internal is the server's fault: %v", tasks)
	}
	r.set()
	if _, err := client.UnaryCall(ctx, &pb.SimpleRequest{}); status.Code(err) != codes.Unavailable {
		t.Errorf("without replicas: %v", err)
	}
}

// TestStreamsOutlastLimitsAndChanges has what Traefik's issue 10652 and Caddy's issue 6958 lost.
func TestStreamsOutlastLimitsAndChanges(t *testing.T) {
	const limit = time.Second // the streams have to be opened within it
	r := newRig(t, func(l *Limits) { l.Stall, l.Reach, l.LastReach = limit, limit, limit })
	a := r.origin("a")
	r.set(a)
	ws := r.webSocket()
	to1, from1 := r.duplex(1)
	to2, from2 := r.duplex(2)
	ctx, client := r.grpcClient()
	call := must(client.FullDuplexCall(ctx))
	allEcho := func() {
		t.Helper()
		r.echoes(ws, ws)
		r.echoes(to1, from1)
		r.echoes(to2, from2)
		_ = call.Send(&pb.StreamingOutputCallRequest{Payload: &pb.Payload{Body: []byte("hi")}}) // Recv has its error
		if resp, err := call.Recv(); err != nil || string(resp.Payload.Body) != "hi" {
			t.Fatalf("gRPC: %v", err)
		}
	}
	allEcho()
	if res := r.get("plain.test", "/?delay="+(2*limit).String()); res.StatusCode != 200 {
		t.Errorf("a slow replica: %s", res.Status)
	}
	allEcho()
	a.Draining = true
	r.change(wire.Update{AllRoutes: true, Routes: routes("shop", "shop.test"),
		Services: map[string]*wire.Service{"shop": {Replicas: []wire.Replica{a}}}})
	r.StopAccepting()
	allEcho()

	r.set() // its node has died
	r.ends(ws)
	for _, from := range []io.Reader{from1, from2} {
		if _, err := io.ReadAll(from); err == nil || isTimeout(err) {
			t.Errorf("a stream of a lost replica ends with %v", err)
		}
	}
	if _, err := call.Recv(); err == io.EOF || status.Code(err) == codes.DeadlineExceeded {
		t.Errorf("a call of a lost replica ends with %v", err)
	}
}

func TestClientLeaves(t *testing.T) {
	bothVersions(t, func(t *testing.T, version int) {
		r := newRig(t)
		r.set(r.handler("a", func(w http.ResponseWriter, req *http.Request) {
			_, _ = io.WriteString(w, "data: 1\n\n")
			w.(http.Flusher).Flush()
			<-req.Context().Done()
		}))
		resp := must(r.client(version).Get("https://shop.test/events"))
		if line := must(bufio.NewReader(resp.Body).ReadString('\n')); line != "data: 1\n" {
			t.Errorf("event %q", line)
		}
		resp.Body.Close()
		r.eventually("the request ends", func() bool { return r.member(0).active.Load() == 0 })
		if counts := r.TakeCounts().Tasks["a"]; counts.Errors != 0 {
			t.Errorf("the replica is blamed: %v", counts)
		}
	})
}
