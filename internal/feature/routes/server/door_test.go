package server

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

func TestGuardsCoverAllSpellings(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	const closed = ",allow=203.0.113.0/24"
	r.route("shop", "http://plain.test/admin:8000"+closed, "http://plain.test/admin/open:8000", "http://plain.test/one:8000,match=exact"+closed,
		"http://plain.test/Keys:8000,basic-auth=users", "http://plain.test/api:8000,add-prefix=/v1", "http://*:8000", "http://any.test/in:8000"+closed,
		"http://shut.test:8000"+closed, "http://shut.test/open:8000", "http://plain.test/old,redirect=/new",
		"http://*.wild.test/in:8000"+closed)
	r.change(wire.Update{Certificates: map[string]*wire.Certificate{
		"plain.test": {Logins: map[string][]byte{"users": []byte("a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")}}}})
	for want, urls := range map[int]string{
		403: "/Admin /ADMIN/x /%41dmin /adm%C4%B1n /adm%C4%B0n/ /admin. /admin%20/x /admin%00 /admin%09 /%2561dmin /Admin;x //Admin /admin.json " +
			"/admin%3Fx /admin%23 /one%3Fx/y /admin::$INDEX_ALLOCATION/x /one/ /ONE /admin/Open any.test/IN " +
			"shut.test/open/%252e%252e/x shut.test/Open /%2561dmin/100%25 /Admin/%252e%252e/x www.wild.test/IN",
		401: "/keys /%E2%84%AAeys",
		200: "/ /API /administrator /admin.css /a%3F/admin /admin/open/X /one/x /Old any.test/x shut.test/open/x.json " +
			"/100%25 www.wild.test/x a.www.wild.test/IN",
	} {
		for url := range strings.FieldsSeq(urls) {
			host, path, _ := strings.Cut(url, "/")
			if host == "" {
				host = "plain.test"
			}
			if res := r.get(host, "/"+path); res.StatusCode != want {
				t.Errorf("%s: %s, want %d", url, res.Status, want)
			}
		}
	}
	res := r.ask("/keys", "Authorization: Basic YTpwYXNzd29yZA==", "X-Original-URL: /admin")
	if res.seen.Target != "/keys" || res.seen.Header["X-Original-Url"] != nil {
		t.Errorf("with the password: %s, %+v", res.Status, res.seen)
	}
}

func TestAppRoot(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test:8000,app-root=/home/", "http://plain.test/app:8000,app-root=/app/,strip-prefix,redirect-status=301")
	for target, want := range map[string]string{"/": "302 /home/", "/home/": "200 /home/", "/app?q": "301 /app/?q", "/app/": "200 /"} {
		if res := r.ask(target); res.Status[:4]+res.Header.Get("Location")+res.seen.Target != want {
			t.Errorf("%s: %s %s%s, want %s", target, res.Status, res.Header.Get("Location"), res.seen.Target, want)
		}
	}
}

func (r *rig) trustLoopback() {
	r.change(wire.Update{Settings: wire.Settings{ProxyProtocol: true, Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}}})
}

func TestWhatTheAuthServiceAndItsBrowserSee(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.change(wire.Update{Services: map[string]*wire.Service{"auth": {Replicas: []wire.Replica{
		r.handler("auth", func(w http.ResponseWriter, req *http.Request) {
			h := req.Header
			if h.Get("Cookie") == "" {
				http.Redirect(w, req, "/login?x", http.StatusFound)
				return
			}
			w.Header()["Set-Cookie"] = []string{"a=new", "b=new"}
			w.Header().Set("Saw", strings.Join(append(h["X-Forwarded-Proto"], h.Get("X-Team"), h.Get("Authorization"),
				h.Get("X-Original-Url"), h.Get("X-Forwarded-Host")), "|"))
		})}}}})
	r.route("auth", "http://sso.test:8000")
	r.route("shop", "http://plain.test:8000,forward-auth=http://sso.test/v,auth-header=Saw,request-header=X-Forwarded-Proto:https,"+
		"request-header=X-Team:a,request-header=Authorization:inner")
	r.trustLoopback()
	for host, want := range map[string]string{"www.test": "www.test", "shop.test": "plain.test"} {
		res := r.ask("/", "Cookie: a=old", "Authorization: outer", "X-Original-URL: /public", "X-Forwarded-Host: "+host)
		if saw := res.seen.Header.Get("Saw"); saw != "https|a|outer||"+want || len(res.Cookies()) != 2 {
			t.Errorf("the auth service saw %q, and the client got %v", saw, res.Header)
		}
	}
	if to := r.ask("/").Header.Get("Location"); to != "http://sso.test/login?x" {
		t.Errorf("the login is at %s", to)
	}
	r.route("auth", "http://plain.test/login:8000")
	if to := r.ask("/").Header.Get("Location"); to != "/login?x" {
		t.Errorf("with a route for it, the login is at %s", to)
	}
	r.set()
	if res := r.ask("/", "Cookie: a=old"); res.StatusCode != 503 || len(res.Cookies()) != 2 {
		t.Errorf("without a replica: %s, %v", res.Status, res.Header)
	}
}

// An auth service often decides by the start of the path, and a server may resolve its dots and slashes or not.
func TestAuthServiceJudgesTheResolvedPath(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	var asked atomic.Int32
	r.change(wire.Update{Services: map[string]*wire.Service{"auth": {Replicas: []wire.Replica{
		r.handler("auth", func(w http.ResponseWriter, req *http.Request) {
			asked.Add(1)
			if w.Header().Set("User", "ann"); strings.HasPrefix(req.Header.Get("X-Forwarded-Uri"), "/admin") {
				w.WriteHeader(http.StatusUnauthorized)
			}
		})}}}})
	r.route("auth", "http://sso.test:8000")
	r.route("shop", "http://plain.test:8000,forward-auth=http://sso.test/v,auth-header=User")
	for target := range strings.FieldsSeq(`/public/../admin /public/%2e%2e/admin /public/..%2Fadmin /public/..;/admin /public\..\admin ` +
		"//admin /./admin /%2e/admin/ /admin/../public /p/../admin/;/../y /p/../admin//../y /p/../admin/..%2Fy /p/../admin/%2e%2e/y") {
		if res := r.ask(target); res.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s: %s, want 401", target, res.Status)
		}
	}
	for target, want := range map[string]int32{"/": 1, "/a/": 1, "/a%2Fb;c?d=//../admin": 1, "/a//b": 2, "/a/b/..?c": 2} {
		asked.Store(0)
		if res := r.ask(target); res.seen.Target != target || len(res.seen.Header["User"]) != 1 || asked.Load() != want {
			t.Errorf("%s: %s after %d questions, want %d; the replica saw %+v", target, res.Status, asked.Load(), want, res.seen)
		}
	}
	if res := r.ask(`/a/b/c/d/e/../..;/..%2F/..\/%2e%2e/f`); res.StatusCode != http.StatusBadRequest {
		t.Errorf("a path with many readings: %s", res.Status)
	}
}

func TestOriginBehindAProxy(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.trustLoopback()
	front := func(port int, secure bool) string {
		h := proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: net.IP{203, 0, 113, 5}, Port: 5}, &net.TCPAddr{IP: net.IP{192, 0, 2, 1}, Port: port})
		if secure {
			ssl := tlvparse.PP2SSL{Client: tlvparse.PP2_BITFIELD_CLIENT_SSL, TLV: []proxyproto.TLV{{Type: proxyproto.PP2_SUBTYPE_SSL_VERSION, Value: []byte("TLSv1.3")}}}
			_ = h.SetTLVs([]proxyproto.TLV{must(ssl.Marshal())})
		}
		return string(must(h.Format()))
	}
	for _, c := range []struct{ first, headers, want string }{
		{"", "plain.test:8080", "http plain.test:8080 8080"},
		{"", "shop.test\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Host: www.test:1443", "https www.test:1443 1443"},
		{"", "shop.test\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Port: 9", "https shop.test 9"},
		{"", "plain.test\r\nX-Forwarded-Host: a\"b\r\nX-Forwarded-Port: x", "http plain.test 80"},
		{"", "shop.test\r\nX-Forwarded-Host: www.test", "https://www.test/"},
		{front(8443, true), "shop.test", "https shop.test 8443"},
		{front(443, false), "shop.test", "https shop.test 443"},
		{front(80, false), "shop.test\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Host: www.test", "https://shop.test/"},
	} {
		res := r.raw(c.first + "GET / HTTP/1.1\r\nHost: " + c.headers + "\r\n\r\n")
		h := res.seen.Header
		if got := strings.TrimSpace(res.Header.Get("Location") + h.Get("X-Forwarded-Proto") + " " + h.Get("X-Forwarded-Host") + " " +
			h.Get("X-Forwarded-Port")); got != c.want {
			t.Errorf("%q %q: %s, want %s", c.first, c.headers, got, c.want)
		}
	}
}

func TestTwoStickyServicesOnOneHost(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"), r.origin("b"))
	r.change(wire.Update{Services: map[string]*wire.Service{"api": {Replicas: []wire.Replica{r.origin("c"), r.origin("d")}}}})
	r.route("shop", "shop.test:8000,sticky")
	r.route("api", "shop.test/api:8000,sticky")
	c, reached := r.browser(), map[string]bool{}
	for range 4 {
		for _, path := range []string{"/", "/api"} {
			reached[r.read(c.Get("https://shop.test"+path)).seen.Name] = true
		}
	}
	if len(reached) != 2 {
		t.Errorf("one browser reached %v", reached)
	}
}

func TestClientsReturnToTheirReplica(t *testing.T) {
	for options, affinity := range map[string]time.Duration{",sticky": 0, "": time.Hour} {
		r := newRig(t)
		var replicas []wire.Replica
		for _, name := range []string{"a", "b", "c"} {
			replicas = append(replicas, r.handler(name, func(w http.ResponseWriter, req *http.Request) {
				if req.URL.Path == "/broken" {
					w.WriteHeader(http.StatusInternalServerError)
				}
				_, _ = io.WriteString(w, `{"name": "`+name+`"}`)
			}))
		}
		r.setService(wire.Service{Replicas: replicas, Affinity: affinity})
		r.route("shop", "shop.test:8000"+options)
		c, own := r.browser(), r.member(0)
		for range maxFailures {
			r.read(c.Get("https://shop.test/broken"))
		}
		r.eventually("the requests end", func() bool { return !own.busy() })
		if got := r.shares(c, 4); len(got) != 1 || got["a"] != 0 {
			t.Errorf("%q: while its replica is left out, the client got %v", options, got)
		}
		r.table.services["shop"].judge(own, 0, 0)
		if got := r.shares(c, 4); got["a"] != 4 {
			t.Errorf("%q: then it got %v", options, got)
		}
	}
}

func TestPassedConnectionsFollowTheirHost(t *testing.T) {
	r := newRig(t)
	old := r.secureOrigin("old", func(ln net.Listener) net.Listener { return ln })
	r.change(wire.Update{Services: map[string]*wire.Service{"old": {Replicas: []wire.Replica{old}}}})
	r.route("old", "*:8000,passthrough")
	c := must(tls.Dial("tcp", r.secure, &tls.Config{ServerName: "old.test", RootCAs: r.roots}))
	defer c.Close()
	in := bufio.NewReader(c)
	for _, other := range []string{"other.test:8000", "old.test:8000"} {
		must(io.WriteString(c, "GET / HTTP/1.1\r\nHost: old.test\r\n\r\n"))
		r.read(http.ReadResponse(in, nil))
		r.route("shop", other)
	}
	_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: old.test\r\n\r\n")
	if _, err := in.ReadByte(); err == nil {
		t.Error("the old proxy still gets the host's requests")
	}
}
