package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/routes/proxytest"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const (
	patience = 30 * time.Second // for what must happen
	short    = 200 * time.Millisecond
	port     = 8000
)

var node = netip.MustParseAddr("192.0.2.1")

// rig is a Server on the loopback address. It has the routes shop.test and http://plain.test to the service shop.
type rig struct {
	testing.TB
	*Server
	plain, secure string // addresses
	roots         *x509.CertPool
}

// newRig starts a Server whose limits are never reached, unless tune shortens them.
func newRig(t testing.TB, tune ...func(*Limits)) *rig {
	const never = time.Hour
	limits := Limits{never, never, never, never, never, never, patience, never, never, never, never}
	for _, f := range tune {
		f(&limits)
	}
	r := &rig{TB: t, roots: x509.NewCertPool()}
	r.Server = New(Config{Limits: limits, LogDir: t.TempDir(), Warn: func(m string) { t.Errorf("warning: %s", m) },
		Answer: func(_ context.Context, host, token string) string {
			return map[string]string{"new.test known": "known.thumb", "shop.test known": "known.thumb"}[host+" "+token]
		}})
	t.Cleanup(r.Close)
	plain, secure := listen(t), listen(t)
	r.plain, r.secure = plain.Addr().String(), secure.Addr().String()
	r.Listen(plain, false)
	r.Listen(secure, true)
	r.change(wire.Update{
		Services:     map[string]*wire.Service{"shop": {}},
		Routes:       routes("shop", "shop.test", "http://plain.test"),
		Certificates: r.certify("shop.test"),
	})
	return r
}

func routes(service string, names ...string) map[string]*wire.Route {
	out := map[string]*wire.Route{}
	for _, name := range names {
		name, plain := strings.CutPrefix(name, "http://")
		host, _, _ := strings.Cut(name, "/")
		out[name] = &wire.Route{Host: host, Path: name[len(host):], HTTP: plain, Service: service, Port: port}
	}
	return out
}

func (r *rig) certify(host string) map[string]*wire.Certificate {
	cert := must(proxytest.Certificate(host))
	r.roots.AppendCertsFromPEM(cert.Chain)
	return map[string]*wire.Certificate{host: cert}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (r *rig) change(u wire.Update) {
	u.Settings.Node = node
	r.Update(&u)
}

// set replaces the replicas of shop.
func (r *rig) set(replicas ...wire.Replica) { r.setService(wire.Service{Replicas: replicas}) }

func (r *rig) setService(s wire.Service) {
	r.change(wire.Update{Services: map[string]*wire.Service{"shop": &s}})
}

func listen(t testing.TB) net.Listener {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // its sockets take no filter
	ln := must(config.Listen(t.Context(), "tcp", "127.0.0.1:0"))
	t.Cleanup(func() { ln.Close() })
	return ln
}

func replicaAt(name, addr string) wire.Replica {
	return wire.Replica{Task: name, Weight: 1, Addrs: map[uint16]netip.AddrPort{port: netip.MustParseAddrPort(addr)}}
}

func (r *rig) start(name string, srv *http.Server) wire.Replica {
	ln := listen(r)
	go func() { _ = srv.Serve(ln) }()
	r.Cleanup(func() { srv.Close() })
	return replicaAt(name, ln.Addr().String())
}

func (r *rig) origin(name string) wire.Replica { return r.start(name, proxytest.Origin(name)) }

func (r *rig) handler(name string, h http.HandlerFunc) wire.Replica {
	return r.start(name, &http.Server{Handler: h})
}

// script returns a replica that calls fn for each connection, and then closes it.
func (r *rig) script(name string, fn func(c *net.TCPConn, in *bufio.Reader)) wire.Replica {
	ln := listen(r)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				fn(c.(*net.TCPConn), bufio.NewReader(c))
			}()
		}
	}()
	return replicaAt(name, ln.Addr().String())
}

// refusing returns a replica whose port is bound, so that nobody else gets it, and refuses connections.
func (r *rig) refusing(name string) wire.Replica {
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	r.Cleanup(func() { unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		r.Fatal(err)
	}
	bound := must(unix.Getsockname(fd)).(*unix.SockaddrInet4)
	return replicaAt(name, netip.AddrPortFrom(netip.AddrFrom4(bound.Addr), uint16(bound.Port)).String())
}

// client returns a client of one major version of HTTP, for which all names lead to the Server.
func (r *rig) client(version int) *http.Client {
	tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: r.roots}, Protocols: new(http.Protocols),
		DisableCompression: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			to := r.secure
			if strings.HasSuffix(addr, ":80") {
				to = r.plain
			}
			return new(net.Dialer).DialContext(ctx, "tcp", to)
		}}
	tr.Protocols.SetHTTP1(version == 1)
	tr.Protocols.SetHTTP2(version == 2)
	r.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: patience,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// result is a response that is read.
type result struct {
	*http.Response
	text string
	seen proxytest.Seen
}

func (r *rig) read(resp *http.Response, err error) result {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		r.Fatal(err)
	}
	res := result{Response: resp, text: string(body)}
	_ = json.Unmarshal(body, &res.seen) // other responses leave it empty
	return res
}

// dial opens a connection without TLS, and sends text.
func (r *rig) dial(text string) (*net.TCPConn, *bufio.Reader) {
	c := must(net.Dial("tcp", r.plain)).(*net.TCPConn)
	r.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	_, _ = io.WriteString(c, text) // the proxy may refuse it before its end
	return c, bufio.NewReader(c)
}

// raw sends a request as it is.
func (r *rig) raw(text string) result {
	r.Helper()
	c, in := r.dial(text)
	defer c.Close()
	return r.read(http.ReadResponse(in, nil))
}

func (r *rig) get(host, target string) result {
	r.Helper()
	return r.raw("GET " + target + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n")
}

// shares sends requests, and counts who has answered them.
func (r *rig) shares(c *http.Client, n int) map[string]int {
	r.Helper()
	got := map[string]int{}
	for range n {
		got[r.read(c.Get("https://shop.test/")).seen.Name]++
	}
	return got
}

func (r *rig) eventually(what string, ok func() bool) {
	r.Helper()
	for limit := time.Now().Add(patience); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(limit) {
			r.Fatalf("timed out: %s", what)
		}
	}
}

// member returns a replica of shop.
func (r *rig) member(i int) *member {
	r.table.mu.RLock()
	defer r.table.mu.RUnlock()
	return r.table.services["shop"].members[i]
}

func bothVersions(t *testing.T, test func(t *testing.T, version int)) {
	t.Run("HTTP1", func(t *testing.T) { test(t, 1) })
	t.Run("HTTP2", func(t *testing.T) { test(t, 2) })
}
