package container

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/shoalnet/shoal/internal/runtime/registryauth"
)

// host is a registry, or a mirror of one, that has app:1 and any number of layers.
type host struct {
	*httptest.Server
	first func(http.ResponseWriter, *http.Request) bool // answers before it, if it returns true

	mu     sync.Mutex
	asked  []string // METHOD PATH
	logins int      // requests with an Authorization
}

func layer(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 1000) }

func newHost(t *testing.T, first func(http.ResponseWriter, *http.Request) bool) *host {
	h := &host{first: first}
	blobs := map[string][]byte{}
	for i := range 10 {
		blobs[digest.FromBytes(layer(i)).String()] = layer(i)
	}
	h.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.mu.Lock()
		h.asked = append(h.asked, r.Method+" "+r.URL.Path)
		if r.Header.Get("Authorization") != "" {
			h.logins++
		}
		h.mu.Unlock()
		if first != nil && first(w, r) {
			return
		}
		name := r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]
		if strings.Contains(r.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", ocispec.MediaTypeImageManifest)
			w.Header().Set("Docker-Content-Digest", fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("{}"))))
			_, _ = io.WriteString(w, "{}")
			return
		}
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(blobs[name]))
	}))
	t.Cleanup(h.Close)
	return h
}

func (h *host) requests() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.asked)
}

// pullFrom resolves reg.test/app:1 and fetches so many of its layers, from the mirrors in
// turn, and the registry.
func pullFrom(t *testing.T, got *transfer, auth string, layers int, registry *host, mirrors ...*host) error {
	t.Helper()
	conf := fmt.Sprintf("server = %q\n", registry.URL)
	for _, m := range mirrors {
		conf += fmt.Sprintf("[host.%q]\ncapabilities = [\"pull\", \"resolve\"]\n", m.URL)
	}
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "reg.test"), 0o700), os.WriteFile(filepath.Join(dir, "reg.test/hosts.toml"), []byte(conf), 0o600)); err != nil {
		t.Fatal(err)
	}
	e := &Executor{cfg: Config{Pull: RegistryConfig{HostsDir: dir, Stall: 300 * time.Millisecond}}}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	const name = "reg.test/app:1"
	res, err := e.resolver(ctx, name, auth, got)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := res.Resolve(ctx, name); err != nil {
		return got.reason(err)
	}
	f, err := res.Fetcher(ctx, name)
	if err != nil {
		return err
	}
	for i := range layers {
		r, err := f.Fetch(ctx, ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: digest.FromBytes(layer(i)), Size: int64(len(layer(i)))})
		if err != nil {
			return got.reason(err)
		}
		b, err := io.ReadAll(r)
		r.Close()
		if err != nil {
			return got.reason(err)
		}
		if !bytes.Equal(b, layer(i)) {
			t.Errorf("layer %d has %d bytes, or others", i, len(b))
		}
	}
	return nil
}

// TestHangingMirror: a mirror that hangs is asked once in a pull, whether it never answers
// or stops in a layer, and the next one has the rest.
func TestHangingMirror(t *testing.T) {
	t.Parallel()
	hangs := newHost(t, func(_ http.ResponseWriter, r *http.Request) bool {
		<-r.Context().Done()
		return true
	})
	registry := newHost(t, nil)
	if err := pullFrom(t, &transfer{}, "", 5, registry, hangs); err != nil {
		t.Fatal(err)
	}
	if n := hangs.requests(); n != 1 {
		t.Errorf("the mirror that hangs was asked %d times: %q", n, hangs.asked)
	}

	stops := newHost(t, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/blobs/") {
			w.Header().Set("Content-Length", "1000")
			_, _ = w.Write(layer(0)[:10])
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
			return true
		}
		return false
	})
	got := &transfer{}
	if err := pullFrom(t, got, "", 5, registry, stops); !errors.Is(err, errStalled) || !passing(err) {
		t.Errorf("a layer that stops: %v", err)
	}
	asked := stops.requests()
	got.again()
	if err := pullFrom(t, got, "", 5, registry, stops); err != nil {
		t.Errorf("the next try: %v", err)
	}
	if n := stops.requests(); n != asked {
		t.Errorf("the next try asked the mirror %d times", n-asked)
	}
}

// TestTooManyRequests: a registry that answers 429 is left alone for as long as it says,
// and the user is told what helps.
func TestTooManyRequests(t *testing.T) {
	t.Parallel()
	busy := newHost(t, func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Retry-After", "7200")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	dead := newHost(t, nil)
	dead.Close()
	err := pullFrom(t, &transfer{}, "", 1, busy, dead)
	var b *busyError
	if !errors.As(err, &b) || !passing(err) || time.Until(b.until) < 119*time.Minute || time.Until(b.until) > 2*time.Hour {
		t.Errorf("%v", err)
	}
	if n := busy.requests(); n != 1 {
		t.Errorf("it was asked %d times", n)
	}
	if err := explainPull("nginx", err); !strings.Contains(err.Error(), "registry docker.io refuses further requests for another ") || !strings.Contains(err.Error(), "shoal login docker.io") || !strings.Contains(err.Error(), "--registry-mirror") {
		t.Errorf("%v", err)
	}
	// A mirror that does is no reason to wait.
	if err := pullFrom(t, &transfer{}, "", 2, newHost(t, nil), busy); err != nil {
		t.Error(err)
	}
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, c := range []struct {
		header, date string
		want         time.Duration
	}{
		{"30", "", 30 * time.Second},
		{" 0 ", "", 0},
		{"", "", busyWait},
		{"-5", "", busyWait},
		{"soon", "", busyWait},
		{"18446744073709551616", "", busyWait},
		{"9223372036854775807", "", 365 * 24 * time.Hour},
		{"Fri, 02 Jan 2026 03:05:05 GMT", "", time.Minute},
		{"Fri, 02 Jan 2026 05:05:05 GMT", "Fri, 02 Jan 2026 05:04:35 GMT", 30 * time.Second}, // its clock is two hours ahead
		{"Fri, 02 Jan 2026 05:05:05 GMT", "Fri, 02 Jan 2026 05:06:35 GMT", 0},
	} {
		if got := retryAfter(http.Header{"Retry-After": {c.header}, "Date": {c.date}}, now).Sub(now); got != c.want {
			t.Errorf("Retry-After %q at %q: %s, want %s", c.header, c.date, got, c.want)
		}
	}
}

// TestLoginStays: a login is for the image's registry alone, and a token that ends in a
// pull is replaced.
func TestLoginStays(t *testing.T) {
	t.Parallel()
	elsewhere, mirror := newHost(t, nil), newHost(t, func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("WWW-Authenticate", `Basic realm="mirror"`)
		w.WriteHeader(http.StatusUnauthorized)
		return true
	})
	var registry *host
	tokens := 0
	registry = newHost(t, func(w http.ResponseWriter, r *http.Request) bool {
		registry.mu.Lock()
		defer registry.mu.Unlock()
		if r.URL.Path == "/token" {
			tokens++
			fmt.Fprintf(w, `{"access_token": "t%d", "token": "t%d", "expires_in": 3600}`, tokens, tokens)
			return true
		}
		// Each token is good for two requests, whatever it says.
		if n := len(registry.asked); r.Header.Get("Authorization") != fmt.Sprintf("Bearer t%d", tokens) || n%4 == 0 {
			w.Header().Set("WWW-Authenticate", `Bearer realm="`+registry.URL+`/token",service="s",error="invalid_token"`)
			w.WriteHeader(http.StatusUnauthorized)
			return true
		}
		if strings.Contains(r.URL.Path, "/blobs/") {
			http.Redirect(w, r, strings.Replace(elsewhere.URL, "127.0.0.1", "localhost", 1)+r.URL.Path, http.StatusTemporaryRedirect)
			return true
		}
		return false
	})
	auth := registryauth.Encode(registryauth.Auth{Username: "ana", Password: "secret"})
	if err := pullFrom(t, &transfer{}, auth, 5, registry, mirror); err != nil {
		t.Fatal(err)
	}
	if tokens < 2 {
		t.Errorf("%d tokens were asked for", tokens)
	}
	if elsewhere.requests() != 5 || elsewhere.logins > 0 || mirror.logins > 0 {
		t.Errorf("%d requests were redirected; %d of them, and %d to the mirror, had the login", elsewhere.requests(), elsewhere.logins, mirror.logins)
	}
}

// TestInsecure: a prefix is also for names that have an address in it, as it is Docker's.
func TestInsecure(t *testing.T) {
	c := RegistryConfig{Insecure: []string{"reg.test:5000", "10.0.0.0/8", "fd00::/8"}, lookup: func(_ context.Context, _, host string) ([]netip.Addr, error) {
		switch host {
		case "inside.test":
			return []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("10.1.2.3")}, nil
		case "six.test":
			return []netip.Addr{netip.MustParseAddr("fd00::1")}, nil
		case "outside.test":
			return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
		case "docker.io":
			return []netip.Addr{netip.MustParseAddr("10.1.2.3")}, nil
		}
		if a, err := netip.ParseAddr(host); err == nil {
			return []netip.Addr{a}, nil
		}
		return nil, errors.New("no such host")
	}}
	for host, want := range map[string]bool{"reg.test:5000": true, "reg.test": false, "10.9.9.9:5000": true, "11.9.9.9": false, "[fd00::2]:5000": true, "[fd00::2]": true,
		"inside.test:5000": true, "inside.test": true, "six.test": true, "outside.test": false, "unknown.test": false, "docker.io": false, "localhost:5000": true} {
		if got := c.insecure(t.Context(), host); got != want {
			t.Errorf("%s: %t, want %t", host, got, want)
		}
	}
}
