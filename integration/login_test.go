package integration

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/server"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
)

// identityProvider is one of OpenID Connect that logs everybody in, and takes each refresh token once.
type identityProvider struct {
	url                      string
	key                      ed25519.PrivateKey
	mu                       sync.Mutex
	logins, renewals, reuses int
	issued                   int // the number of the only refresh token that is valid
}

func (p *identityProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	encode := base64.RawURLEncoding.EncodeToString
	w.Header().Set("Content-Type", "application/json")
	switch token := r.FormValue("refresh_token"); {
	case r.URL.Path == "/.well-known/openid-configuration":
		fmt.Fprintf(w, `{"issuer": %[1]q, "authorization_endpoint": "%[1]s/login", "token_endpoint": "%[1]s/token", "jwks_uri": "%[1]s/keys",
			"id_token_signing_alg_values_supported": ["EdDSA"]}`, p.url)
	case r.URL.Path == "/keys":
		fmt.Fprintf(w, `{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": %q}]}`, encode(p.key.Public().(ed25519.PublicKey)))
	case r.URL.Path == "/login":
		p.logins++
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?code=c&state="+url.QueryEscape(r.FormValue("state")), http.StatusFound)
	case token != "" && token != fmt.Sprint(p.issued):
		p.reuses++
		http.Error(w, `{"error": "invalid_grant"}`, http.StatusBadRequest)
	default:
		if p.issued++; token != "" {
			p.renewals++
		}
		claims, _ := json.Marshal(map[string]any{"iss": p.url, "aud": "app", "sub": "a", "email": "a@example.com", "exp": time.Now().Add(time.Hour).Unix()})
		signed := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(claims)
		fmt.Fprintf(w, `{"access_token": "a", "token_type": "Bearer", "expires_in": 3600, "refresh_token": "%d", "id_token": "%s.%s"}`,
			p.issued, signed, encode(ed25519.Sign(p.key, []byte(signed))))
	}
}

// loginPage posts, with pauses in which the session is due for a renewal, and tells the server when it has finished.
const loginPage = `<!doctype html><link rel="icon" href="data:,"><script type="module">
for (const step of ["a", "b", "c", "end"]) {
  await new Promise((go) => setTimeout(go, 2100));
  await fetch("/" + step, { method: "POST", redirect: "manual" });
}</script>`

// TestLoginOutlastsItsRenewals has Chromium log in at oauth2-proxy, and stay logged in.
func TestLoginOutlastsItsRenewals(t *testing.T) {
	long(t)
	t.Parallel()
	oauth2, missing := exec.LookPath(filepath.Join(bin, "oauth2-proxy/bin/oauth2-proxy"))
	chromium, noBrowser := exec.LookPath("chromium")
	if err := cmp.Or(missing, noBrowser); err != nil {
		t.Skipf("run 'scripts/setup test ui' with micromamba: %v", err)
	}
	r, provider := peerRig{t, t.TempDir()}, &identityProvider{key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	issuer := httptest.NewServer(provider)
	defer issuer.Close()
	provider.url = issuer.URL
	posts := make(chan string, 10)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodPost {
			posts <- req.URL.Path + " " + req.Header.Get("X-Auth-Request-Email")
		}
		fmt.Fprint(w, loginPage)
	}))
	defer app.Close()
	front := r.listen()
	_, port, _ := net.SplitHostPort(front.Addr().String())
	auth := r.start(func(addr string) string {
		return oauth2 + " --provider=oidc --oidc-issuer-url=" + issuer.URL + " --client-id=app --client-secret=s --email-domain=* --http-address=" + addr +
			" --cookie-secret=0123456789abcdef --cookie-secure=false --cookie-refresh=1s --reverse-proxy --skip-provider-button --set-xauthrequest" +
			" --upstream=static://202 --insecure-oidc-skip-nonce --ping-path=/file.txt"
	})
	replica := func(addr string) *wire.Service {
		return &wire.Service{Replicas: []wire.Replica{{Task: addr, Weight: 1, Addrs: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(addr)}}}}
	}
	s := server.New(server.Config{Limits: server.DefaultLimits(), Warn: func(m string) { t.Error(m) },
		Answer: func(context.Context, string, string) string { return "" }})
	defer s.Close()
	s.Update(&wire.Update{
		Services: map[string]*wire.Service{"app": replica(app.Listener.Addr().String()), "auth": replica(auth)},
		Routes: map[string]*wire.Route{
			"app.test":        {Host: "app.test", HTTP: true, Service: "app", Port: 80, Options: "forward-auth=http://auth/,auth-header=X-Auth-Request-*"},
			"app.test/oauth2": {Host: "app.test", Path: "/oauth2", HTTP: true, Service: "auth", Port: 80},
			"auth":            {Host: "auth", HTTP: true, Service: "auth", Port: 80, Options: "internal"},
		},
	})
	s.Listen(front, false)
	ctx, cancel := context.WithTimeout(t.Context(), slow(time.Minute))
	browser := exec.CommandContext(ctx, chromium, "--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server", "--user-data-dir="+r.dir,
		fmt.Sprint("--remote-debugging-port=", porttest.Free(t)), "--host-resolver-rules=MAP app.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		"http://app.test:"+port+"/")
	browser.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	browser.Cancel = func() error { return syscall.Kill(-browser.Process.Pid, syscall.SIGKILL) }
	if err := browser.Start(); err != nil {
		cancel()
		t.Fatal(err)
	}
	defer func() { cancel(); _ = browser.Wait() }()
	for post := ""; !strings.HasPrefix(post, "/end") && ctx.Err() == nil; {
		select {
		case post = <-posts:
			if !strings.HasSuffix(post, " a@example.com") {
				t.Errorf("the replica got %q", post)
			}
		case <-ctx.Done():
			t.Error("the page hasn't finished")
		}
	}
	provider.mu.Lock()
	defer provider.mu.Unlock()
	if provider.logins != 1 || provider.renewals < 3 || provider.reuses > 0 {
		t.Errorf("%d logins, %d renewals, and %d tokens that were used again", provider.logins, provider.renewals, provider.reuses)
	}
}
