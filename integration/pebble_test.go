package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// pebbleFront is where the lab's nodes reach the CA.
const pebbleFront = "172.30.0.254:14443"

// pebble is Debian's ACME server in the lab's underlay, behind a front that can fail.
type pebble struct {
	site
	dir      string
	validity time.Duration
	client   *http.Client
	stop     func()
	resolver string
	bindings map[string]string // MAC keys by key ID; nil: accounts need none

	// fault sees each request first, and returns true if it has answered.
	fault            atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
	orders, finished atomic.Int32 // requests that pebble has accepted
}

// dialOutside connects from outside the cluster.
func (s site) dialOutside(ctx context.Context, network, addr string) (c net.Conn, err error) {
	err = nl.Do(s.underlayNetns(), func() (err error) {
		c, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return c, err
}

// startOutside starts a program in the underlay, and returns the function that ends it.
func (s site) startOutside(env []string, args ...string) (stop func()) {
	s.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	if err := nl.Do(s.underlayNetns(), cmd.Start); err != nil {
		s.Fatalf("%s: %v: run 'make setup'", args[0], err)
	}
	stop = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	s.Cleanup(stop)
	return stop
}

// pebble starts a CA for which all names lead to a node, and makes it the cluster's issuer.
func (s site) pebble(node int, validity time.Duration) *pebble {
	s.Helper()
	own := certpemtest.Valid("172.30.0.254", "127.0.0.1")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(own.Chain)
	transport := &http.Transport{DialContext: s.dialOutside, TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.Cleanup(transport.CloseIdleConnections)
	p := &pebble{site: s, dir: s.TempDir(), validity: validity, resolver: "127.0.0.1:8053"}
	p.client = &http.Client{Transport: transport, Timeout: slow(10 * time.Second)}
	p.write("cert.pem", own.Chain)
	p.write("key.pem", own.Key)
	s.startOutside(nil, "pebble-challtestsrv", "-dns01", "127.0.0.1:8053", "-management", "127.0.0.1:8055",
		"-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", "", "-defaultIPv4", s.NodeList[node-1].Addr.String())
	p.start()

	var ln net.Listener
	err := nl.Do(s.underlayNetns(), func() (err error) { ln, err = net.Listen("tcp", pebbleFront); return err })
	if err != nil {
		s.Fatal(err)
	}
	quiet := log.New(io.Discard, "", 0)
	forward := &httputil.ReverseProxy{
		Transport: transport, ErrorLog: quiet, ModifyResponse: p.count,
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "https", "127.0.0.1:14000" },
	}
	front := &http.Server{ErrorLog: quiet, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := p.fault.Load(); fault == nil || !(*fault)(w, r) {
			forward.ServeHTTP(w, r)
		}
	})}
	done := make(chan struct{})
	go func() { defer close(done); _ = front.ServeTLS(ln, p.file("cert.pem"), p.file("key.pem")) }()
	s.Cleanup(func() { front.Close(); <-done })
	s.ok("node1", "shoal route config --issuer https://%s/dir --issuer-ca %s --email ops@example.com",
		pebbleFront, p.file("cert.pem"))
	return p
}

func (p *pebble) count(r *http.Response) error {
	switch path := r.Request.URL.Path; {
	case r.StatusCode >= http.StatusMultipleChoices:
	case path == "/order-plz":
		p.orders.Add(1)
	case strings.HasPrefix(path, "/finalize-order/"):
		p.finished.Add(1)
	}
	return nil
}

func (p *pebble) file(name string) string { return filepath.Join(p.dir, name) }

func (p *pebble) write(name string, data []byte) {
	p.Helper()
	if err := os.WriteFile(p.file(name), data, 0o600); err != nil {
		p.Fatal(err)
	}
}

// start starts pebble with a new root and no accounts. It rejects a tenth of the good nonces.
func (p *pebble) start() {
	p.Helper()
	config, _ := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
		"certificate": p.file("cert.pem"), "privateKey": p.file("key.pem"), "httpPort": 80, "tlsPort": 443,
		"certificateValidityPeriod":      int(p.validity.Seconds()),
		"externalAccountBindingRequired": p.bindings != nil, "externalAccountMACKeys": p.bindings,
	}})
	p.write("config.json", config)
	p.stop = p.startOutside([]string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=10", "PEBBLE_AUTHZREUSE=0"},
		"pebble", "-config", p.file("config.json"), "-dnsserver", p.resolver)
	p.eventually(slow(time.Minute), func() error { _, err := p.get("https://127.0.0.1:14000/dir"); return err })
}

func (p *pebble) get(url string) (string, error) {
	resp, err := p.client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// root returns the PEM certificate that signs what pebble issues.
func (p *pebble) root() (root string) {
	p.Helper()
	p.eventually(slow(time.Minute), func() (err error) {
		root, err = p.get("https://127.0.0.1:15000/roots/0")
		return err
	})
	return root
}

// resolve makes a name lead to an address for the CA.
func (p *pebble) resolve(host, addr string) {
	p.Helper()
	for _, call := range []string{"clear-a", "add-a"} {
		p.eventually(slow(time.Minute), func() error {
			body := strings.NewReader(fmt.Sprintf(`{"host": %q, "addresses": [%q]}`, host, addr))
			resp, err := p.client.Post("http://127.0.0.1:8055/"+call, "application/json", body)
			if err == nil {
				resp.Body.Close()
			}
			return err
		})
	}
}

// fail puts a fault before the CA, or with nil ends it.
func (p *pebble) fail(fault func(http.ResponseWriter, *http.Request) bool) {
	if fault != nil {
		p.fault.Store(&fault)
	} else {
		p.fault.Store(nil)
	}
}
