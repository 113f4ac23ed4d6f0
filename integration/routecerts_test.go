package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/lab"
)

// serialAt requests a host from a node over HTTPS, trusting only root, and returns the certificate's serial number.
func (s site) serialAt(node int, host, root string) (string, error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(root))
	client := http.Client{Timeout: slow(5 * time.Second), Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return s.dialOutside(ctx, network, net.JoinHostPort(s.NodeList[node-1].Addr.String(), "443"))
		},
	}}
	resp, err := client.Get("https://" + host + "/")
	if err != nil {
		return "", fmt.Errorf("node%d: %w", node, err)
	}
	defer resp.Body.Close()
	return resp.TLS.PeerCertificates[0].SerialNumber.Text(16), nil
}

// hostCertificate is what 'route inspect' says of a certificate.
type hostCertificate struct {
	State, Serial, Message string
	Failures               int
}

// awaitCertificate waits until a manager says of a host's certificate what ok wants.
func (s site) awaitCertificate(manager, host string, ok func(hostCertificate) bool) (c hostCertificate) {
	s.Helper()
	s.eventually(slow(90*time.Second), func() error {
		var routes []struct{ Certificate hostCertificate }
		r := s.on(manager, "shoal", "route", "inspect", host)
		if err := json.Unmarshal([]byte(r.out), &routes); err != nil || !ok(routes[0].Certificate) {
			return fmt.Errorf("%s: %s%s", host, r.out, r.err)
		}
		c = routes[0].Certificate
		return nil
	})
	return c
}

// awaitServed waits until nodes serve a host with the certificate that the first one lists, and returns its serial.
func (s site) awaitServed(host, root string, nodes ...int) string {
	s.Helper()
	want := s.awaitCertificate(fmt.Sprint("node", nodes[0]), host, func(c hostCertificate) bool {
		return c.State == "valid" && c.Message == ""
	}).Serial
	for _, node := range nodes {
		s.eventually(slow(30*time.Second), func() error {
			if got, err := s.serialAt(node, host, root); err != nil || got != want {
				return fmt.Errorf("node%d serves %s with %q, want %s: %v", node, host, got, want, err)
			}
			return nil
		})
	}
	return want
}

// routeKeysOn counts the files with keys of routes on a node's disk.
func (s site) routeKeysOn(node int) int {
	files, _ := os.ReadDir(filepath.Join(s.NodeList[node-1].Dir, "data", "route-certificates"))
	return len(files)
}

func (s site) awaitDoctorSays(node, text string) {
	s.Helper()
	s.eventually(slow(time.Minute), func() error {
		if out := s.on(node, "shoal", "doctor").out; !strings.Contains(out, text) {
			return fmt.Errorf("doctor doesn't say %q:\n%s", text, out)
		}
		return nil
	})
}

func (s site) wantIn(what, text string, wants ...string) {
	s.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			s.Errorf("%s lacks %q:\n%s", what, want, text)
		}
	}
}

// testRouteCertificates serves certificates of the cluster's CA, of a secret, and of an ACME directory.
func testRouteCertificates(t *testing.T, s site) {
	s.ok("node1", "shoal net create app")
	s.whoami("shop", 1, "--network app --route Shop.Example.com.:80 --route *.bücher.de:80")
	ca := s.ok("node1", "shoal route ca")
	s.awaitServed("shop.example.com", ca, 1, 2, 3)
	if _, err := s.serialAt(2, "a.xn--bcher-kva.de", ca); err != nil {
		t.Error(err)
	}
	tasks := s.ok("node1", "shoal svc ps -q shop")

	store := func(verb, data string) result { return s.in(data, "node1", "shoal", "secret", verb, "tls", "-") }
	first, second := certpemtest.Valid("*.own.org"), certpemtest.Valid("www.own.org")
	store("create", certpemtest.File(first))
	s.fails("node1", "is for *.own.org, and not for own.org", "shoal svc update --route-add own.org:80,secret=tls shop")
	s.ok("node1", "shoal svc update --route-add www.own.org:80,secret=tls shop")
	s.awaitServed("www.own.org", string(first.Chain), 1, 2)
	s.wantIn("the error", store("update", string(second.Chain)+string(first.Key)).err, "are no pair")
	store("update", certpemtest.File(second))
	s.awaitServed("www.own.org", string(second.Chain), 1, 2)
	s.fails("node1", "in use as the certificate of host www.own.org", "shoal secret rm tls")

	s.ok("node1", "shoal svc update --route-rm *.bücher.de shop")
	p := s.pebble(3, time.Hour) // the CA asks a worker
	serial := s.awaitServed("shop.example.com", p.root(), 1, 2, 3)
	s.fails("node1", "secret=NAME", "shoal svc update --route-add *.shop.org:80 shop")
	s.ok("node1", "shoal svc update --route-rm shop.example.com shop")
	s.ok("node1", "shoal svc update --route-add shop.example.com:80 shop")
	if now := s.awaitServed("shop.example.com", p.root(), 1, 2, 3); now != serial || p.finished.Load() != 1 {
		t.Errorf("the CA has issued %d certificates; in use was %s, and is %s", p.finished.Load(), serial, now)
	}
	if now := s.ok("node1", "shoal svc ps -q shop"); now != tasks {
		t.Errorf("the tasks have changed from %s to %s", tasks, now)
	}

	s.ok("node1", "shoal route config --constraint node.name==node3")
	s.eventually(slow(30*time.Second), func() error {
		if got := [...]int{s.routeKeysOn(1), s.routeKeysOn(2), s.routeKeysOn(3)}; got != [...]int{0, 0, 2} {
			return fmt.Errorf("the nodes have %v keys", got)
		}
		return nil
	})
	s.ok("node1", "shoal route config --constraint node.name==none")
	s.awaitDoctorSays("node2", "no route is served")
}

// TestRouteCertificatesUnderFaults orders while the CA is down, limits or forgets the cluster, and while managers die.
func TestRouteCertificatesUnderFaults(t *testing.T) {
	long(t)
	s := own(t, "routefaults", labOptions())
	s.ok("node1", "shoal net create app")
	s.whoami("shop", 3, "--network app")
	p := s.pebble(3, time.Hour)
	add := func(host string) string {
		return s.on("node1", "shoal", "svc", "update", "--route-add", host+":80", "shop").err
	}
	failed := func(c hostCertificate) bool { return c.State == "failed" }

	t.Log("the CA is down")
	p.fail(func(http.ResponseWriter, *http.Request) bool { panic(http.ErrAbortHandler) })
	s.wantIn("svc update", add("down.shop.org"), "down.shop.org has no certificate yet")
	s.awaitCertificate("node1", "down.shop.org", failed)
	s.awaitDoctorSays("node2", "down.shop.org has no certificate yet, so HTTPS fails: the CA is unreachable")
	s.wantIn("events", s.ok("node1", "shoal events --since 1h --until 0s"), "certificate fail down.shop.org")
	p.fail(nil)
	s.awaitServed("down.shop.org", p.root(), 1, 2, 3)

	t.Log("the name leads elsewhere")
	p.resolve("wrong.shop.org", "172.30.0.254")
	add("wrong.shop.org")
	s.wantIn("the message", s.awaitCertificate("node1", "wrong.shop.org", failed).Message, "can't validate", "on port 80")
	p.resolve("wrong.shop.org", s.NodeList[1].Addr.String())
	s.ok("node1", "shoal route renew wrong.shop.org")
	s.awaitServed("wrong.shop.org", p.root(), 1, 2, 3)

	t.Log("a rate limit, which outlasts the leader")
	var limited atomic.Int32
	until := time.Now().Add(time.Hour)
	p.fail(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/order-plz" {
			return false
		}
		limited.Add(1)
		w.Header().Set("Retry-After", until.UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusTooManyRequests)
		_, _ = io.WriteString(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}`)
		return true
	})
	add("limited.shop.org")
	s.wantIn("the message", s.awaitCertificate("node1", "limited.shop.org", failed).Message, "rate limit", "too many")
	s.fails("node1", "asked to wait until "+until.UTC().Format("2006-01-02T15:04"), "shoal route renew limited.shop.org")
	s.ok("node1", "shoal svc update --route-rm limited.shop.org shop")
	add("limited.shop.org")

	t.Log("the leader dies during an order")
	leader, others := s.leaderAndOthers()
	p.resolve("death.shop.org", s.NodeList[others[0]-1].Addr.String())
	var first sync.Once
	reached := make(chan struct{})
	p.fail(func(_ http.ResponseWriter, r *http.Request) (held bool) {
		if strings.HasPrefix(r.URL.Path, "/finalize-order/") {
			first.Do(func() { held = true })
		}
		if held {
			close(reached)
			<-r.Context().Done()
		}
		return held
	})
	issued := p.finished.Load()
	s.ok("node1", "shoal svc update -d --route-add death.shop.org:80 shop")
	select {
	case <-reached:
	case <-time.After(slow(time.Minute)):
		t.Fatal("the order didn't reach its last step")
	}
	if err := s.Kill(t.Context(), leader); err != nil {
		t.Fatal(err)
	}
	s.awaitServed("death.shop.org", p.root(), others...)
	manager := fmt.Sprint("node", others[0])
	if c := s.awaitCertificate(manager, "limited.shop.org", failed); limited.Load() != 1 || c.Failures != 1 ||
		p.finished.Load() != issued+1 {
		t.Errorf("%d orders during the limit, %+v; %d new certificates", limited.Load(), c, p.finished.Load()-issued)
	}

	t.Log("a node of the proxy reboots while the cluster has no leader")
	serial := s.awaitServed("down.shop.org", p.root(), others...)
	if err := s.Kill(t.Context(), manager); err != nil {
		t.Fatal(err)
	}
	if err := s.Kill(t.Context(), fmt.Sprint("node", others[1])); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context(), manager); err != nil {
		t.Fatal(err)
	}
	s.eventually(slow(time.Minute), func() error {
		if got, err := s.serialAt(others[0], "down.shop.org", p.root()); err != nil || got != serial {
			return fmt.Errorf("got %q, want %s: %v", got, serial, err)
		}
		return nil
	})
	for _, n := range s.NodeList {
		if log, _ := os.ReadFile(filepath.Join(n.Dir, "agent.log")); strings.Contains(string(log), "PRIVATE KEY") {
			t.Errorf("the log of %s has a key", n.Name)
		}
	}
}

// leaderAndOthers returns the leader's name, and the numbers of the other nodes.
func (s site) leaderAndOthers() (leader string, others []int) {
	s.Helper()
	var nodes []struct {
		Name   string
		Leader bool
	}
	if err := json.Unmarshal([]byte(s.ok("node1", "shoal node ls -o json")), &nodes); err != nil {
		s.Fatal(err)
	}
	for i, n := range nodes {
		if n.Leader {
			leader = n.Name
		} else {
			others = append(others, i+1)
		}
	}
	return leader, others
}

// TestRouteCertificatesAreRenewed has certificates that last 30 s, of a CA that loses its accounts.
func TestRouteCertificatesAreRenewed(t *testing.T) {
	long(t)
	s := own(t, "routerenew", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create app")
	p := s.pebble(2, 30*time.Second)
	s.whoami("shop", 1, "--network app --route www.shop.org:80")
	for _, forgets := range []bool{false, true} {
		serial := s.awaitCertificate("node1", "www.shop.org", func(c hostCertificate) bool { return c.Serial != "" }).Serial
		if forgets {
			p.stop()
			p.start()
		}
		s.awaitCertificate("node1", "www.shop.org", func(c hostCertificate) bool { return c.Serial != serial })
		s.eventually(slow(time.Minute), func() error {
			if got, err := s.serialAt(2, "www.shop.org", p.root()); err != nil || got == serial {
				return fmt.Errorf("got %q after %s: %v", got, serial, err)
			}
			return nil
		})
	}
	s.wantIn("events", s.ok("node1", "shoal events --since 1h --until 0s"), "certificate renew www.shop.org")
}
