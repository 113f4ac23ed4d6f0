package server

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

func TestRouting(t *testing.T) {
	r := newRig(t)
	for service, names := range map[string][]string{
		"root": {"http://a.test", "http://only.test"}, "api": {"http://a.test/api", "http://x.w.test/api"},
		"deep": {"http://a.test/api/v2", "http://a.test/café"}, "wild": {"http://*.w.test"},
	} {
		r.change(wire.Update{Routes: routes(service, names...),
			Services: map[string]*wire.Service{service: {Replicas: []wire.Replica{r.origin(service)}}}})
	}
	for _, c := range []struct{ host, target, want string }{
		{"a.test", "/", "root"}, {"A.Test.:8080", "/apis", "root"}, {"a.test", "/API", "root"},
		{"a.test", "/api", "api"}, {"a.test", "/api/", "api"}, {"a.test", "/api?x=/../v2;a=%zz", "api"},
		{"a.test", "/%61pi/x", "api"}, {"a.test", "/api/a%2Fb//c;v=1", "api"}, {"a.test", "/api/v2/.x", "deep"},
		{"a.test", "/caf%C3%A9/x", "deep"}, {"a.test", "/api/v2/" + strings.Repeat("a/", 9000), "deep"},
		{"x.w.test", "/api/1", "api"}, {"x.w.test", "/other", "wild"}, {"y.w.test", "/api", "wild"},
		{"only.test", "/a/../%2e%2e//b", "root"},
		{"w.test", "/", "404"}, {"a.y.w.test", "/", "404"}, {".w.test", "/", "404"}, {"127.0.0.1", "/", "404"},
		{"[::1]:80", "/", "404"}, {"a.test:x", "/", "400"},
		{"a.test", "/x/../api", "400"}, {"a.test", "/api/%2e%2E/x", "400"}, {"a.test", "/api/..;/x", "400"},
		{"a.test", "/api/..%2fx", "400"}, {"a.test", `/api/..\x`, "400"}, {"a.test", "//api", "400"},
		{"a.test", "/api%2fv2", "400"}, {"a.test", "/api;x/v2", "400"}, {"a.test", "/./api", "400"},
		{"a.test", "/api#/x", "400"}, {"shop.test", "/", "308"}, {"plain.test", "/", "503"},
	} {
		res := r.get(c.host, c.target)
		got := res.seen.Name
		if got == "" {
			got = fmt.Sprint(res.StatusCode)
		} else if res.seen.Target != c.target || res.seen.Host != c.host {
			t.Errorf("%s %.40s arrived as %s %.40s", c.host, c.target, res.seen.Host, res.seen.Target)
		}
		if got != c.want {
			t.Errorf("%s %.40s: got %s, want %s", c.host, c.target, got, c.want)
		}
	}
	if res := r.get("only.test", "http://a.test/api?q"); res.seen.Name != "api" || res.seen.Target != "/api?q" {
		t.Errorf("a target with a host arrived as %+v", res.seen)
	}
	if res := r.raw("CONNECT a.test:80 HTTP/1.1\r\nHost: a.test\r\n\r\n"); res.StatusCode != 405 {
		t.Errorf("CONNECT: %s", res.Status)
	}
	if got := r.get("Shop.test.:80", "//x%20y?a=b").Header.Get("Location"); got != "https://shop.test//x%20y?a=b" {
		t.Errorf("redirect to %q", got)
	}

	r.change(wire.Update{Routes: map[string]*wire.Route{"a.test/api": nil}})
	if got := r.get("a.test", "/api").seen.Name; got != "root" {
		t.Errorf("a removed route leads to %q", got)
	}
	r.change(wire.Update{AllRoutes: true})
	if res := r.get("a.test", "/"); res.StatusCode != 404 || len(r.table.hosts)+len(r.table.services) > 0 {
		t.Errorf("after a complete update without routes: %s, %v", res.Status, r.table.services)
	}
}

// TestPathsStayInTheirRoute: a server that decodes and cleans an accepted path finds it below the same route.
func TestPathsStayInTheirRoute(t *testing.T) {
	var tab table
	tab.update(&wire.Update{Services: map[string]*wire.Service{"s": {}}, Routes: routes("s", "h", "h/a", "h/a/b")})
	parts := rapid.SampledFrom([]string{"/", "/", "/", "a", "b", ".", "..", "%2e", "%2F", "%5c", `\`, "%61", "%", ";"})
	rapid.Check(t, func(t *rapid.T) {
		raw := "/" + strings.Join(rapid.SliceOfN(parts, 0, 8).Draw(t, "parts"), "")
		got, err := tab.find("h", raw)
		if err != nil || strings.ContainsAny(raw, `;\`) || strings.Contains(raw, "%5c") {
			return
		}
		clean, want := path.Clean(must(url.PathUnescape(raw)))+"/", ""
		for _, prefix := range []string{"/a", "/a/b"} {
			if strings.HasPrefix(clean, prefix+"/") {
				want = prefix
			}
		}
		if got.Path != want {
			t.Fatalf("%s has the route %q, but means %s", raw, got.Path, clean)
		}
	})
}

func TestCertificates(t *testing.T) {
	r := newRig(t)
	r.change(wire.Update{Certificates: r.certify("*.w.test")})
	r.change(wire.Update{Certificates: r.certify("x.w.test")})
	shown := func(name string) string {
		c, err := tls.Dial("tcp", r.secure, &tls.Config{ServerName: name, RootCAs: r.roots})
		if err != nil {
			return err.Error()
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].DNSNames[0]
	}
	const unknown = "remote error: tls: unrecognized name"
	for name, want := range map[string]string{
		"SHOP.test": "shop.test", "x.w.test": "x.w.test", "y.w.test": "*.w.test", "w.test": unknown, "": unknown,
	} {
		if got := shown(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
	var warned string
	r.certs.update(map[string]*wire.Certificate{"shop.test": {}}, true, func(m string) { warned = m })
	if shown("shop.test") != "shop.test" || shown("y.w.test") != unknown || !strings.Contains(warned, "shop.test") {
		t.Errorf("after a complete update with a broken certificate: %q, %q", shown("shop.test"), warned)
	}
}

// curl --http1.0 offers only that protocol.
func TestOldClientWithTLS(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("one"))
	dialer := tls.Dialer{Config: &tls.Config{ServerName: "shop.test", RootCAs: r.roots, NextProtos: []string{"http/1.0"}}}
	c, err := dialer.DialContext(t.Context(), "tcp", r.secure)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	must(io.WriteString(c, "GET / HTTP/1.0\r\nHost: shop.test\r\n\r\n"))
	if got := r.read(http.ReadResponse(bufio.NewReader(c), nil)); got.seen.Name != "one" {
		t.Errorf("got %s: %s", got.Status, got.text)
	}
}

func TestChallenges(t *testing.T) {
	r := newRig(t)
	for _, host := range []string{"New.test:80", "shop.test"} {
		if res := r.get(host, challengePath+"known"); res.StatusCode != 200 || res.text != "known.thumb" {
			t.Errorf("%s: %s %q", host, res.Status, res.text)
		}
	}
	r.set(r.origin("a"))
	if res := r.get("plain.test", challengePath+"own"); res.seen.Name != "a" {
		t.Errorf("a service's own challenge: %s", res.Status)
	}
}

// TestForwardedHeaders has the tricks of Traefik's CVE-2024-45410 and its issue 7559.
func TestForwardedHeaders(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	res := r.raw("GET / HTTP/1.1\r\nHost: plain.test\r\nConnection: X-Real-IP, X-Forwarded-Host, Hop, Upgrade\r\n" +
		"Hop: 1\r\nUpgrade: h2c\r\nKeep-Alive: 5\r\nX-Forwarded-For: 6.6.6.6\r\nx_forwarded_for: 6.6.6.6\r\n" +
		"X.Real.IP: 6.6.6.6\r\nForwarded: for=6.6.6.6\r\nX-Forwarded-Prefix: /x\r\nX-Forwarded-Proto: https\r\n" +
		"True-Client-IP: 6.6.6.6\r\nProxy: x\r\nX-Real-Ip-Like: 1\r\nX-Real-Ip-Like: 2\r\n\r\n")
	want := http.Header{
		"X-Forwarded-For": {"127.0.0.1"}, "X-Real-Ip": {"127.0.0.1"}, "X-Forwarded-Host": {"plain.test"},
		"X-Forwarded-Proto": {"http"}, "X-Forwarded-Port": {"80"}, "X-Real-Ip-Like": {"1", "2"},
		"Forwarded": {`for=127.0.0.1;host="plain.test";proto=http`},
	}
	if !reflect.DeepEqual(res.seen.Header, want) {
		t.Errorf("got %v\nwant %v", res.seen.Header, want)
	}
	res = r.raw("POST / HTTP/1.1\r\nHost: plain.test\r\nTransfer-Encoding: chunked\r\nContent-Length: 3\r\n" +
		"Trailer: Sum\r\n\r\n2\r\nhi\r\n0\r\nSum: 7\r\nX-Real-Ip: 6.6.6.6\r\n\r\n")
	if res.seen.Body != "hi" || !reflect.DeepEqual(res.seen.Trailer, http.Header{"Sum": {"7"}}) {
		t.Errorf("a chunked body arrived as %+v", res.seen)
	}

	r.Update(&wire.Update{Settings: wire.Settings{Node: netip.MustParseAddr("2001:db8::1"),
		Tasks: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}})
	got := r.read(r.client(2).Get("https://shop.test/")).seen.Header.Get("Forwarded")
	if got != `for="[2001:db8::1]";host="shop.test";proto=https` {
		t.Errorf("a task of the node is %s", got)
	}
}

// TestHTTP2CannotSplitRequests sends what HTTP/2 can carry, but would change the meaning of an HTTP/1.1 request.
func TestHTTP2CannotSplitRequests(t *testing.T) {
	r := newRig(t)
	r.set(r.script("a", func(_ *net.TCPConn, in *bufio.Reader) {
		line, _ := in.ReadString('\n')
		t.Errorf("the replica got %q", line)
	}))
	for _, f := range [][3]string{
		{"GET /admin HTTP/1.1", "/", "shop.test"}, {"GET", "/?a HTTP/1.0", "shop.test"}, {"GET", "/", `shop.test:";for=x`},
	} {
		c := must(tls.Dial("tcp", r.secure, &tls.Config{ServerName: "shop.test", RootCAs: r.roots,
			NextProtos: []string{"h2"}}))
		_ = c.SetDeadline(time.Now().Add(patience))
		var block strings.Builder
		enc := hpack.NewEncoder(&block)
		for _, h := range [][2]string{{":method", f[0]}, {":scheme", "https"}, {":path", f[1]}, {":authority", f[2]}} {
			_ = enc.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
		}
		must(io.WriteString(c, http2.ClientPreface))
		framer := http2.NewFramer(c, c)
		framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
		_ = framer.WriteSettings()
		_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte(block.String()),
			EndStream: true, EndHeaders: true})
		frame := must(framer.ReadFrame())
		for frame.Header().StreamID != 1 {
			frame = must(framer.ReadFrame())
		}
		if h, ok := frame.(*http2.MetaHeadersFrame); ok && h.PseudoValue("status") != "400" {
			t.Errorf("%q: status %s", f, h.PseudoValue("status"))
		}
		c.Close()
	}
}

func TestAllowedClients(t *testing.T) {
	r := newRig(t)
	s := wire.Service{Replicas: []wire.Replica{r.origin("a")}, Restricted: true}
	own, other := netip.PrefixFrom(node, 32), netip.MustParsePrefix("198.51.100.0/24")
	for _, c := range []struct {
		clients []wire.Clients
		want    int
	}{
		{nil, 403}, {[]wire.Clients{{Prefix: other}}, 403}, {[]wire.Clients{{Prefix: own, Port: 443}}, 403},
		{[]wire.Clients{{Prefix: own}}, 200}, {[]wire.Clients{{Prefix: other}, {Prefix: own, Port: port}}, 200},
	} {
		s.Clients = c.clients
		r.setService(s)
		res := r.raw("GET / HTTP/1.1\r\nHost: plain.test\r\nX-Forwarded-For: 198.51.100.1\r\n\r\n")
		if res.StatusCode != c.want {
			t.Errorf("%v: %s, want %d", c.clients, res.Status, c.want)
		}
	}
	ws := r.webSocket()
	r.echoes(ws, ws)
	s.Clients = nil
	r.setService(s)
	r.ends(ws)
}

func TestCountsAndLog(t *testing.T) {
	r := newRig(t)
	r.change(wire.Update{Settings: wire.Settings{AccessLog: true},
		Services: map[string]*wire.Service{"shop": {Name: "Shop", Replicas: []wire.Replica{r.origin("a")}}}})
	const agent = `"},{\x` + "\t\xff"
	r.raw("GET /a%0A?delay=30ms&secret HTTP/1.1\r\nHost: plain.test\r\nUser-Agent: " + agent + "\r\n\r\n")
	r.get("plain.test", "/?status=500")
	r.get("nobody.test", "/")
	c, _ := r.dial("GET /?delay=1s HTTP/1.1\r\nHost: plain.test\r\n\r\n")
	_ = c.CloseWrite()
	r.eventually("all requests end", func() bool { return r.peers.count() == 0 && r.logged() == 4 })

	counts := r.TakeCounts()
	route := counts.Routes["shop"]["http://plain.test"]
	if !maps.Equal(route.Status, map[int]uint64{200: 1, 500: 1, 499: 1}) || route.Seconds < 0.03 ||
		counts.Routes[""][""].Status[404] != 1 || counts.Tasks["a"] != (wire.TaskCounts{Requests: 2, Errors: 1}) {
		t.Errorf("counts: %+v, %+v", route, counts)
	}
	if again := r.TakeCounts(); len(again.Routes) > 0 {
		t.Errorf("counted twice: %v", again)
	}
	var e logEntry
	if err := json.NewDecoder(strings.NewReader(r.log())).Decode(&e); err != nil || strings.Contains(r.log(), "secret") ||
		e.Path != "/a%0A" || e.Service != "Shop" || e.Task != "a" || e.UserAgent != strings.ToValidUTF8(agent, "\ufffd") {
		t.Errorf("log: %v: %s", err, r.log())
	}
}

func (r *rig) log() string {
	text, _ := os.ReadFile(filepath.Join(r.cfg.LogDir, logName))
	return string(text)
}

func (r *rig) logged() int { return strings.Count(r.log(), "\n") }

func TestAccessLogIsBounded(t *testing.T) {
	l := accessLog{dir: t.TempDir(), maxSize: 1000, warn: func(m string) { t.Error(m) }}
	for range 100 {
		l.add(logEntry{})
		l.flush()
	}
	files := must(os.ReadDir(l.dir))
	if len(files) != 2 || must(files[0].Info()).Size() > 1000 || must(files[1].Info()).Size() > 1000 {
		t.Errorf("files: %v", files)
	}
}

// TestOneMoreRoute compares allocations, which unlike time don't depend on the machine's load.
func TestOneMoreRoute(t *testing.T) {
	cost := func(n int) float64 {
		var tab table
		tab.update(&wire.Update{Services: map[string]*wire.Service{"s": {}}})
		for i := range n {
			tab.update(&wire.Update{Routes: routes("s", fmt.Sprintf("h%d.test", i))})
		}
		one := &wire.Update{Routes: routes("s", "new.test")}
		return testing.AllocsPerRun(100, func() { tab.update(one) })
	}
	if first, later := cost(0), cost(5000); later > first {
		t.Errorf("the first route takes %v allocations, and one more after 5,000 takes %v", first, later)
	}
}
