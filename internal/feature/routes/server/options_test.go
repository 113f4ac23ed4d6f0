package server

import (
	"bufio"
	"compress/gzip"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"

	"github.com/shoalnet/shoal/internal/feature/routes/proxytest"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/spec"
)

// route gives a service some routes, in the form of --route.
func (r *rig) route(service string, texts ...string) {
	u := wire.Update{Routes: map[string]*wire.Route{}, Settings: *r.settings.Load()}
	for _, text := range texts {
		s := must(spec.ParseRoute(text))
		u.Routes[s.Name()] = &wire.Route{Host: s.Host, Path: s.Path, HTTP: s.HTTP, Service: service, Port: s.Port, Options: s.Options}
	}
	r.change(u)
}

// ask sends a GET to plain.test with some header lines.
func (r *rig) ask(target string, headers ...string) result {
	r.Helper()
	return r.raw("GET " + target + " HTTP/1.1\r\nHost: plain.test\r\n" + strings.Join(append(headers, "\r\n"), "\r\n"))
}

func TestPathOptions(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test/api:8000,strip-prefix", "http://plain.test/old:8000,strip-prefix,add-prefix=/v1,match=partial",
		"http://plain.test/one:8000,match=exact,add-prefix=/e", "http://plain.test/dir:8000,match=below,add-prefix=/b",
		"http://jail.test:8000,add-prefix=/public", "http://*:8000,add-prefix=/any")
	for target, want := range map[string]string{
		"/api": "/", "/api?q=/api": "/?q=/api", "/%61pi/a%2Fb": "/a%2Fb", "/apiv2": "/apiv2", "/api/a/./b": "/a/./b",
		"/api/files/.%2FREADME": "/files/.%2FREADME", "/older/x": "/v1/er/x", "/one": "/e/one", "/one/x": "/one/x",
		"/dir": "/dir", "/dir/": "/b/dir/", "/./api/x": "", "/api/../x": "",
	} {
		if res := r.ask(target); res.seen.Target != want {
			t.Errorf("%s: %s, the replica got %q, want %q", target, res.Status, res.seen.Target, want)
		}
	}
	if got := r.ask("/api/x", "X-Forwarded-Prefix: /forged").seen.Header["X-Forwarded-Prefix"]; len(got) != 1 || got[0] != "/api" {
		t.Errorf("the prefix is %q", got)
	}
	for _, target := range []string{"/../admin", "/%2e%2e/admin", "/..;/admin"} {
		if res := r.get("jail.test", target); res.StatusCode != 400 {
			t.Errorf("%s: %s", target, res.Status)
		}
	}
	if res := r.get("192.0.2.7", "/x"); res.seen.Target != "/any/x" {
		t.Errorf("a host without a route: %s, %s", res.Status, res.seen.Target)
	}
}

func TestRedirects(t *testing.T) {
	r := newRig(t)
	r.route("shop", "http://plain.test,redirect=https://a.test/,redirect-status=301", "http://plain.test/old,redirect=/",
		"http://plain.test/part,redirect=https://a.test,match=partial", "http://plain.test/dav,redirect-to=/remote?x")
	for target, want := range map[string]string{
		"/a?b": "301 https://a.test/a?b", "/old/x": "308 /x", "/old": "308 /", "/old//evil.test": "308 /evil.test",
		"/part.evil.test": "308 https://a.test/.evil.test", "/dav/x?y": "308 /remote?x",
	} {
		if res := r.ask(target); res.Status[:4]+res.Header.Get("Location") != want {
			t.Errorf("%s: %s to %s, want %s", target, res.Status, res.Header.Get("Location"), want)
		}
	}
}

func TestHeaderOptions(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", `http://plain.test:8000,request-header=X-Team:a,request-header=Cookie:,request-header=Host:inner,`+
		`request-header=X-Forwarded-Proto:https,response-header="X-Policy: a, b",response-header=Date:,cors=https://app.test`)
	res := r.ask("/", "X_Team: forged", "Cookie: a=b", "Connection: X-Team", "Origin: https://app.test")
	if h := res.seen.Header; len(h["X-Team"]) != 1 || h["X_team"] != nil || h["Cookie"] != nil || res.seen.Host != "inner" ||
		strings.Join(h["X-Forwarded-Proto"], ",") != "https" || h.Get("X-Forwarded-Host") != "plain.test" {
		t.Errorf("the replica got %s, %v", res.seen.Host, h)
	}
	if h := res.Header; h.Get("X-Policy") != "a, b" || h["Date"] != nil || h.Get("Access-Control-Allow-Origin") != "https://app.test" {
		t.Errorf("the client got %v", h)
	}
	res = r.raw("OPTIONS / HTTP/1.1\r\nHost: plain.test\r\nOrigin: https://evil.test\r\nAccess-Control-Request-Method: PUT\r\n\r\n")
	if res.StatusCode != 200 || res.text != "" || res.Header["Access-Control-Allow-Origin"] != nil {
		t.Errorf("a preflight of another origin: %s, %v", res.Status, res.Header)
	}
}

func TestBasicAuth(t *testing.T) {
	const right, wrong = "Authorization: Basic YTpwYXNzd29yZA==", "Authorization: Basic YTpvdGhlcg=="
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test/admin:8000,basic-auth=users,user-header=X-User")
	if res := r.ask("/admin", right); res.StatusCode != 503 {
		t.Errorf("before the users have arrived: %s", res.Status)
	}
	users := func(text string) {
		r.change(wire.Update{Certificates: map[string]*wire.Certificate{"plain.test": {Logins: map[string][]byte{"users": []byte(text)}}}})
	}
	users("a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")
	if res := r.ask("/admin", right, "X-User: root"); strings.Join(res.seen.Header["X-User"], ",") != "a" {
		t.Errorf("with the password: %s, %v", res.Status, res.seen.Header)
	}
	for _, target := range []string{"/admin", "/%61dmin/x", "//admin", "/x/../admin", "/admin;x", "/./admin"} {
		if res := r.ask(target, wrong); res.StatusCode != 401 && res.StatusCode != 400 {
			t.Errorf("%s: %s", target, res.Status)
		}
	}
	users("b:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")
	if res := r.ask("/admin", right); res.StatusCode != 401 || res.Header["Www-Authenticate"] == nil {
		t.Errorf("after the user's removal: %s", res.Status)
	}
}

func TestForwardAuth(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Auth = 5 * short })
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test:8000,forward-auth=http://auth/verify?x,auth-header=Remote-*", "http://*:8000")
	if res := r.ask("/"); res.StatusCode != 503 {
		t.Errorf("without a route to the auth service: %s", res.Status)
	}
	auth := func(replicas ...wire.Replica) {
		r.change(wire.Update{Services: map[string]*wire.Service{"auth": {Replicas: replicas}}})
	}
	auth(r.handler("auth", func(w http.ResponseWriter, req *http.Request) {
		h := req.Header
		switch h.Get("Cookie") {
		case "ok":
			w.Header().Set("Remote-User", strings.Join([]string{req.Method, req.RequestURI, h.Get("X-Forwarded-Method"),
				h.Get("X-Forwarded-Host"), h.Get("X-Forwarded-Uri"), h.Get("Remote-Groups")}, " "))
			w.Header().Set("X-Other", "no")
		case "hang":
			<-req.Context().Done()
		case "cut":
			w.Header().Set("Content-Length", "9")
		default:
			http.Redirect(w, req, "https://login.test/", http.StatusFound)
		}
	}))
	r.route("auth", "http://auth:8000,internal")
	res := r.raw("POST /a?b HTTP/1.1\r\nHost: plain.test\r\nCookie: ok\r\nRemote-Groups: admins\r\nRemote_User: root\r\n" +
		"X-Forwarded-Uri: /public\r\nConnection: Remote-User\r\nContent-Length: 2\r\n\r\nhi")
	if h := res.seen.Header; h.Get("Remote-User") != "GET /verify?x POST plain.test /a?b" || res.seen.Body != "hi" ||
		h["Remote-Groups"] != nil || h["Remote_user"] != nil || h["X-Other"] != nil {
		t.Errorf("admitted: %s, %v", res.Status, h)
	}
	if res := r.ask("/"); res.StatusCode != 302 || res.Header.Get("Location") != "https://login.test/" {
		t.Errorf("refused: %s, %v", res.Status, res.Header)
	}
	if res := r.get("auth", "/verify"); res.StatusCode != 404 {
		t.Errorf("a client at the internal route: %s", res.Status)
	}
	for _, cookie := range []string{"hang", "cut"} {
		if res := r.ask("/", "Cookie: "+cookie); res.StatusCode != 503 {
			t.Errorf("%s: %s", cookie, res.Status)
		}
	}
	auth(r.refusing("down"))
	if res := r.ask("/", "Cookie: ok"); res.StatusCode != 503 {
		t.Errorf("the auth service is down: %s", res.Status)
	}
}

func TestLimitsOfRateAndSize(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test:8000,rate=2/h,trust=127.0.0.1", "shop.test:8000,max-body=100k")
	for i, want := range []int{200, 200, 429} {
		if res := r.ask("/", "X-Forwarded-For: 2001:db8::"+"123"[i:]); res.StatusCode != want ||
			(res.Header["Retry-After"] != nil) != (want == 429) {
			t.Errorf("request %d: %s, %v", i, res.Status, res.Header)
		}
	}
	if res := r.ask("/", "X-Forwarded-For: 192.0.2.9"); res.StatusCode != 200 {
		t.Errorf("another client: %s", res.Status)
	}
	bothVersions(t, func(t *testing.T, version int) {
		for size, want := range map[int]int{100 << 10: 200, 100<<10 + 1: 413} {
			text := strings.Repeat("a", size)
			for _, body := range []io.Reader{strings.NewReader(text), io.MultiReader(strings.NewReader(text))} {
				if res := r.read(r.client(version).Post("https://shop.test/", "", body)); res.StatusCode != want {
					t.Errorf("%d bytes in a %T: %s", size, body, res.Status)
				}
			}
		}
	})
}

func TestTrustedProxies(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test:8000,allow=203.0.113.0/24")
	const chain = "X-Forwarded-For: 198.51.100.1, 203.0.113.9:77,10.0.0.1"
	if res := r.ask("/", chain); res.StatusCode != 403 {
		t.Errorf("a client that isn't trusted: %s", res.Status)
	}
	r.change(wire.Update{Settings: wire.Settings{ProxyProtocol: true,
		Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("10.0.0.0/8")}}})
	if h := r.ask("/", chain).seen.Header; h.Get("X-Forwarded-For") != "203.0.113.9" {
		t.Errorf("the replica got %v", h)
	}
	if res := r.ask("/", "X-Forwarded-For: 203.0.113.9", "X-Forwarded-For: 198.51.100.1"); res.StatusCode != 403 {
		t.Errorf("a forged first address: %s", res.Status)
	}
	if res := r.raw("GET / HTTP/1.1\r\nHost: shop.test\r\nX-Forwarded-Proto: https\r\n\r\n"); res.seen.Header.Get("X-Forwarded-Proto") != "https" {
		t.Errorf("TLS has ended in front: %s", res.Status)
	}
	res := r.raw("PROXY TCP4 203.0.113.5 192.0.2.1 5 80\r\nGET / HTTP/1.1\r\nHost: plain.test\r\n" + chain + "\r\n\r\n")
	if res.seen.Header.Get("X-Real-Ip") != "203.0.113.5" {
		t.Errorf("with the PROXY protocol: %s, %v", res.Status, res.seen.Header)
	}
	if res := r.raw("GET " + healthPath + " HTTP/1.0\r\n\r\n"); res.StatusCode != 200 {
		t.Errorf("a balancer's check: %s", res.Status)
	}
	r.change(wire.Update{Settings: wire.Settings{Drained: true}})
	if res := r.ask(healthPath); res.StatusCode != 503 {
		t.Errorf("the check of a drained node: %s", res.Status)
	}
}

func TestCompression(t *testing.T) {
	r := newRig(t)
	text := strings.Repeat("text ", 20000)
	r.set(r.handler("a", func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Content-Type", req.URL.Query().Get("type"))
		w.Header().Set("Etag", `"1"`)
		http.ServeContent(w, req, "", longAgo, strings.NewReader(text))
	}))
	r.route("shop", "http://plain.test:8000,compress")
	res := r.ask("/?type=text/html", "Accept-Encoding: br, GZIP;q=0.5")
	if got := must(io.ReadAll(must(gzip.NewReader(strings.NewReader(res.text))))); string(got) != text ||
		res.Header.Get("Etag") != `W/"1"` || res.Header.Get("Vary") != "Accept-Encoding" {
		t.Errorf("%d bytes, %v", len(got), res.Header)
	}
	for target, headers := range map[string][]string{
		"/?type=image/png": {"Accept-Encoding: gzip"}, "/?type=text/event-stream": {"Accept-Encoding: gzip"},
		"/?type=text/css": {"Accept-Encoding: gzip;q=0"}, "/?type=text/plain": {"Accept-Encoding: gzip", "Range: bytes=0-"},
	} {
		if res := r.ask(target, headers...); res.text != text {
			t.Errorf("%s with %v: %s, %v", target, headers, res.Status, res.Header)
		}
	}
}

// browser returns a client that keeps cookies.
func (r *rig) browser() *http.Client {
	c := r.client(2)
	c.Jar = must(cookiejar.New(nil))
	return c
}

func TestStickyCookie(t *testing.T) {
	r := newRig(t)
	replicas := map[string]wire.Replica{"a": r.origin("a"), "b": r.origin("b")}
	r.set(replicas["a"], replicas["b"])
	r.route("shop", "shop.test:8000,sticky=lb")
	c := r.browser()
	if got := r.shares(c, 6); got["a"] != 6 {
		t.Errorf("a browser got %v", got)
	}
	r.set(replicas["b"])
	r.shares(c, 1)
	r.set(replicas["a"], replicas["b"])
	if got := r.shares(c, 6); got["b"] != 6 {
		t.Errorf("after its replica was away, it got %v", got)
	}
}

// secureOrigin returns a replica with TLS. wrap changes its listener.
func (r *rig) secureOrigin(name string, wrap func(net.Listener) net.Listener) wire.Replica {
	pem, srv, ln := must(proxytest.Certificate("old.test")), proxytest.Origin(name), listen(r)
	r.roots.AppendCertsFromPEM(pem.Chain)
	srv.Protocols.SetHTTP2(true)
	srv.TLSConfig = &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(pem.Chain, pem.Key))}}
	go func() { _ = srv.ServeTLS(wrap(ln), "", "") }()
	r.Cleanup(func() { srv.Close() })
	return replicaAt(name, ln.Addr().String())
}

func TestSchemes(t *testing.T) {
	for _, scheme := range []string{"https", "h2", "h2c"} {
		r := newRig(t)
		to := r.origin("a")
		if scheme != "h2c" {
			to = r.secureOrigin("a", func(ln net.Listener) net.Listener { return ln })
		}
		r.set(r.refusing("down"), spare(to))
		r.route("shop", "shop.test:8000,scheme="+scheme, "http://plain.test:8000,scheme="+scheme)
		peers := map[string]bool{}
		for _, text := range []string{"", "small", strings.Repeat("large", maxHeld)} {
			res := r.read(r.client(1).Post("https://shop.test/a%2Fb?c", "", strings.NewReader(text)))
			if res.seen.Body != text || res.seen.Target != "/a%2Fb?c" || res.seen.Host != "shop.test" {
				t.Errorf("%s, %d bytes: %s, %s", scheme, len(text), res.Status, res.seen.Target)
			}
		}
		for range 3 {
			peers[r.ask("/").seen.Peer] = true
			r.eventually("the request ends", func() bool { return r.member(1).active.Load() == 0 })
		}
		if len(peers) != 1 {
			t.Errorf("%s: the connection isn't kept: %v", scheme, peers)
		}
		ws := r.webSocket()
		r.echoes(ws, ws)
	}
}

func TestPassthrough(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("new"))
	old := r.secureOrigin("old", func(ln net.Listener) net.Listener { return &proxyproto.Listener{Listener: ln} })
	old.Addrs[80] = r.origin("old, plain").Addrs[port]
	r.change(wire.Update{Services: map[string]*wire.Service{"old": {Replicas: []wire.Replica{old}}}})
	r.route("old", "*:8000,passthrough,proxy-protocol,http-port=80")
	tcp := must(net.Dial("tcp", r.secure))
	c := tls.Client(tcp, &tls.Config{ServerName: "old.test", RootCAs: r.roots})
	defer c.Close()
	must(io.WriteString(c, "GET / HTTP/1.1\r\nHost: old.test\r\n\r\n"))
	if seen := r.read(http.ReadResponse(bufio.NewReader(c), nil)).seen; seen.Peer != tcp.LocalAddr().String() {
		t.Errorf("the old proxy saw %+v, want the client %s", seen, tcp.LocalAddr())
	}
	if res := r.get("old.test", "/"); res.seen.Name != "old, plain" {
		t.Errorf("HTTP: %s, %s", res.Status, res.seen.Name)
	}
	req := must(http.NewRequest("GET", "https://shop.test/", nil))
	if res := r.read(r.client(2).Do(req)); res.seen.Name != "new" {
		t.Errorf("a host with a route: %s, %s", res.Status, res.seen.Name)
	}
	if _, in := r.dialTLS("shop.test", "GET / HTTP/1.1\r\nHost: old.test\r\n\r\n"); r.read(http.ReadResponse(in, nil)).StatusCode != 421 {
		t.Error("a request on another host's connection isn't sent back")
	}
}

func (r *rig) dialTLS(name, text string) (*tls.Conn, *bufio.Reader) {
	c := must(tls.Dial("tcp", r.secure, &tls.Config{ServerName: name, RootCAs: r.roots}))
	r.Cleanup(func() { c.Close() })
	must(io.WriteString(c, text))
	return c, bufio.NewReader(c)
}

func TestBoundRoutes(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.change(wire.Update{Settings: wire.Settings{Addresses: map[string][]netip.Addr{
		"here": {netip.MustParseAddr("127.0.0.1")}, "inner": {netip.MustParseAddr("10.0.0.1")},
	}}})
	r.route("shop", "http://plain.test:8000,address=inner,address=here", "http://plain.test/admin:8000,address=inner",
		"shop.test:8000,address=inner")
	for target, want := range map[string]int{"/": 200, "/admin": 404} {
		if res := r.ask(target); res.StatusCode != want {
			t.Errorf("%s: %s", target, res.Status)
		}
	}
	if resp, err := r.client(1).Get("https://shop.test/"); err == nil {
		resp.Body.Close()
		t.Error("the certificate of an inner site is shown at another address")
	}
}

func TestMinTLS(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "shop.test:8000,min-tls=1.3")
	for version, want := range map[uint16]int{tls.VersionTLS12: 403, tls.VersionTLS13: 200} {
		c := r.client(1)
		c.Transport.(*http.Transport).TLSClientConfig.MaxVersion = version
		if res := r.read(c.Get("https://shop.test/")); res.StatusCode != want {
			t.Errorf("%s: %s", tls.VersionName(version), res.Status)
		}
	}
}
