package server

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

// These tests try what users have reported of other proxies. Bare numbers are Traefik's issues.

// TestReportedPaths wants no spelling of a path to pass a route's protection: 11746, CVE-2026-48020 and
// GHSA-gm3x-23wp-hc2c.
func TestReportedPaths(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test/api:8000,strip-prefix,match=partial", "http://plain.test/admin:8000,allow=203.0.113.0/24",
		"http://plain.test:8000")
	for _, target := range []string{
		"/api../admin", "/api%2e%2e/admin", "/api/%2e%2e/admin", "/x/%2e%2e/admin", "/x/..%2fadmin", "/admin%2fx", "/admin;x/y",
		"/admin%5cx", "//admin", "/admin", "/%61dmin",
	} {
		if res := r.ask(target); res.StatusCode != 400 && res.StatusCode != 403 {
			t.Errorf("%s: %s, the replica got %q", target, res.Status, res.seen.Target)
		}
	}
}

func TestReportedAuth(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.change(wire.Update{Services: map[string]*wire.Service{"auth": {Replicas: []wire.Replica{
		r.handler("auth", func(w http.ResponseWriter, req *http.Request) {
			w.WriteHeader(http.StatusUnauthorized)
			_ = req.Header.Write(w)
		})}}}})
	r.route("auth", "http://auth:8000,internal")
	r.route("shop", "http://plain.test:8000,forward-auth=http://auth/,cors=https://app.test,"+
		"response-header=Access-Control-Allow-Credentials:true")

	// oauth2-proxy 3506, and Traefik's advisories on forwarded headers.
	res := r.ask("/", "X-Forwarded-Uri: forged", "X_Forwarded_Host: forged", "X-Forwarded-Prefix: forged", "Forwarded: for=forged")
	if res.StatusCode != 401 || !strings.Contains(res.text, "X-Forwarded-Uri: /") || strings.Contains(res.text, "forged") {
		t.Errorf("%s, the auth service got\n%s", res.Status, res.text)
	}
	// oauth2-proxy 1549, and Shopify's cli 8259.
	res = r.raw("OPTIONS / HTTP/1.1\r\nHost: plain.test\r\nOrigin: https://app.test\r\nAccess-Control-Request-Method: PUT\r\n\r\n")
	if h := res.Header; res.StatusCode != 200 || h.Get("Access-Control-Allow-Origin") != "https://app.test" ||
		h.Get("Access-Control-Allow-Credentials") != "true" {
		t.Errorf("a preflight: %s, %v", res.Status, h)
	}
}

func TestReportedCompression(t *testing.T) {
	r := newRig(t)
	text := strings.Repeat("text ", 1000)
	r.set(r.handler("a", func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		for name, values := range req.URL.Query() {
			w.Header()[name] = values
		}
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, text)
	}))
	r.route("shop", "http://plain.test:8000,compress")
	const gzip = "Accept-Encoding: gzip"
	for _, c := range []struct {
		issue, target, header string
		packed                bool
		vary                  []string
	}{
		{"1937 and 6450", "/", gzip, true, []string{"Accept-Encoding"}},
		{"9734", "/", "Accept: */*", false, []string{"Accept-Encoding"}},
		{"11259", "/?Vary=Accept-Encoding", gzip, true, []string{"Accept-Encoding"}},
		{"12214", "/?Vary=Cookie", gzip, true, []string{"Cookie", "Accept-Encoding"}},
		{"1851", "/?Content-Encoding=gzip", gzip, false, nil},
	} {
		res := r.ask(c.target, c.header)
		if res.StatusCode != 201 || (res.text != text) != c.packed || !slices.Equal(res.Header["Vary"], c.vary) {
			t.Errorf("%s: %s, %d bytes, %v", c.issue, res.Status, len(res.text), res.Header)
		}
	}
}
