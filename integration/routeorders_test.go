package integration

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestOrdersAreFinished has a CA whose downloads fail beyond a change of the leader, and that wants an early renewal.
func TestOrdersAreFinished(t *testing.T) {
	long(t)
	s := own(t, "orders", labOptions())
	s.ok("node1", "shoal net create app")
	s.whoami("shop", 1, "--network app")
	leader, others := s.leaderAndOthers()
	p := s.pebble(others[0], time.Hour)
	var downloads, wishes, replacing atomic.Int32
	var broken, urgent atomic.Bool
	broken.Store(true)
	p.fail(func(w http.ResponseWriter, r *http.Request) bool {
		switch path := r.URL.Path; {
		case path == "/dir": // Debian's pebble has no renewal information
			p.serveDirectory(w, "renewalInfo", "https://"+pebbleFront+"/wish")
		case strings.HasPrefix(path, "/wish/") && urgent.Load():
			wishes.Add(1)
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`)
		case strings.HasPrefix(path, "/certZ/") && broken.Load():
			w.WriteHeader([]int{http.StatusNotFound, http.StatusInternalServerError}[downloads.Add(1)%2])
		case path == "/order-plz":
			if strings.Contains(signedPayload(r), `"replaces"`) {
				replacing.Add(1)
			}
			return false
		default:
			return false
		}
		return true
	})
	s.ok("node1", "shoal svc update -d --route-add www.shop.org:80 shop")
	failed := s.awaitCertificate("node1", "www.shop.org", func(c hostCertificate) bool { return c.Failures > 1 })
	s.wantIn("the message", failed.Message, "download fails")
	s.must(s.Kill(t.Context(), leader))
	manager := fmt.Sprint("node", others[0])
	s.awaitCertificate(manager, "www.shop.org", func(c hostCertificate) bool { return c.Failures > failed.Failures })
	broken.Store(false)
	first := s.awaitServed("www.shop.org", p.root(), others...)
	if p.finished.Load() != 1 {
		t.Errorf("the CA has issued %d certificates", p.finished.Load())
	}

	t.Log("a new leader asks the CA, which wants every certificate renewed now")
	urgent.Store(true)
	s.must(s.Start(t.Context(), leader))
	s.restart("node1", "node2", "node3")
	s.awaitCertificate(manager, "www.shop.org", func(c hostCertificate) bool { return c.Serial != first && wishes.Load() > 1 })
	if replacing.Load() == 0 {
		t.Error("the renewal doesn't name the certificate that it replaces")
	}
}

// TestDNSChallenges orders a wildcard by BIND, and by a command, at a CA that needs an account binding.
func TestDNSChallenges(t *testing.T) {
	long(t)
	dir := t.TempDir()
	key, err := exec.Command("tsig-keygen", "acme").Output()
	if err != nil {
		t.Fatalf("tsig-keygen: %v: run 'make setup'", err)
	}
	const server, zone = "172.30.0.254", "$TTL 5\n@ SOA ns.shop.org. a.shop.org. 1 9 9 9 5\n@ NS ns.shop.org.\n"
	files := map[string]string{
		"key": string(key), "shop.org": zone + "ns A " + server + "\n_acme-challenge.www CNAME proof.shop.org.\n",
		"named.conf": `include "key"; controls {}; options { directory "."; pid-file "pid"; session-keyfile "session"; recursion no;
			dnssec-validation no; notify no; listen-on { ` + server + `; }; listen-on-v6 { none; }; };
			zone "shop.org" { type primary; file "shop.org"; update-policy { grant acme zonesub TXT; }; };`,
		"hook": "#!/bin/sh\n[ $1 = present ] && verb=add || verb=delete\n[ \"$(cat)\" = token ] || exit 1\n" +
			`printf 'server ` + server + `\nupdate %s %s 5 TXT %s\nsend\n' $verb "$2" "$3" | nsupdate -k ` + dir + "/key\n",
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	s := own(t, "dns01", lab.Options{Nodes: 1, AgentArgs: []string{"--dns-command", filepath.Join(dir, "hook")}})
	s.startOutside(nil, "sh", "-c", "cd "+dir+" && exec named -f -n 1 -c named.conf")
	s.ok("node1", "shoal net create app")
	s.whoami("shop", 1, "--network app")
	const mac = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"
	p := s.pebble(1, time.Hour)
	p.stop()
	p.resolver, p.bindings = server+":53", map[string]string{"kid": mac}
	p.start()
	for name, data := range map[string]string{"tsig": string(key), "mac": mac + "\n", "token": "token"} {
		s.in(data, "node1", "shoal", "secret", "create", name, "-")
	}
	s.fails("node1", "no TSIG key", "shoal route config --dns-provider rfc2136 --dns-server %s --dns-secret token", server)
	s.ok("node1", "shoal route config --dns-provider rfc2136 --dns-server %s --dns-secret tsig", server)
	s.ok("node1", "shoal svc update -d --route-add *.shop.org:80 --route-add shop.org:80,challenge=dns shop")
	s.awaitCertificate("node1", "shop.org", func(c hostCertificate) bool { return strings.Contains(c.Message, "--eab-kid") })
	s.ok("node1", "shoal route config --eab-kid kid --eab-secret mac")
	s.awaitServed("shop.org", p.root(), 1)
	s.eventually(slow(time.Minute), func() error { _, err := s.serialAt(1, "any.shop.org", p.root()); return err })
	s.fails("node1", "in use", "shoal secret rm tsig")

	// The CA can't reach an inner host, and needn't.
	orders := p.finished.Load()
	if r := s.on("node1", words("shoal svc update --route-add inner.shop.org:80 shop")...); r.code != 0 || strings.Contains(r.err, "warning") {
		t.Errorf("a host below the wildcard: %+v", r)
	}
	wildcard := s.awaitServed("inner.shop.org", p.root(), 1)
	s.says("shoal route inspect inner.shop.org", `"wildcard": "*.shop.org"`, wildcard)
	s.ok("node1", "shoal route renew inner.shop.org")
	if s.awaitServed("inner.shop.org", p.root(), 1) == wildcard || p.finished.Load() != orders+1 {
		t.Errorf("the renewal has made %d orders, or the host keeps the old certificate", p.finished.Load()-orders)
	}

	s.ok("node1", "shoal route config --dns-provider command --dns-resolver %s --dns-secret token --challenge dns", server)
	s.ok("node1", "shoal svc update --route-rm *.shop.org --route-add www.shop.org:80 shop")
	s.awaitCertificate("node1", "www.shop.org", func(c hostCertificate) bool { return c.State == "valid" && p.finished.Load() == orders+3 })
	s.awaitCertificate("node1", "inner.shop.org", func(c hostCertificate) bool { return c.State == "valid" })
	s.awaitServed("www.shop.org", p.root(), 1)
	if left := s.outsideOK("dig +short @%s _acme-challenge.shop.org TXT proof.shop.org TXT", server); left != "" {
		t.Errorf("records are left: %s", left)
	}
}

// TestIssuerProfile has a CA with profiles, which the front adds to Debian's pebble.
func TestIssuerProfile(t *testing.T) {
	long(t)
	s := own(t, "profile", lab.Options{Nodes: 1})
	s.ok("node1", "shoal net create app")
	p := s.pebble(1, time.Hour)
	var ordered atomic.Bool
	p.fail(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/order-plz" && strings.Contains(signedPayload(r), `"profile":"shortlived"`) {
			ordered.Store(true)
		}
		if r.URL.Path == "/dir" {
			p.serveDirectory(w, "meta", map[string]any{"profiles": map[string]string{"classic": "", "shortlived": ""}})
		}
		return r.URL.Path == "/dir"
	})
	s.wantIn("the settings", s.ok("node1", "shoal route config --issuer-profile short"), "short")
	s.whoami("shop", 1, "-d --network app --route www.shop.org:80")
	failed := s.awaitCertificate("node1", "www.shop.org", func(c hostCertificate) bool { return c.Failures > 0 })
	s.wantIn("the message", failed.Message, `no profile "short" (it has: classic, shortlived)`)
	s.ok("node1", "shoal route config --issuer-profile shortlived")
	s.awaitServed("www.shop.org", p.root(), 1)
	if !ordered.Load() {
		t.Error("the order has no profile")
	}
	if out := s.ok("node1", "shoal route config --issuer cluster"); strings.Contains(out, "shortlived") {
		t.Errorf("another issuer keeps the profile:\n%s", out)
	}
}

// serveDirectory answers with pebble's directory, and one more field.
func (p *pebble) serveDirectory(w http.ResponseWriter, field string, value any) {
	text, _ := p.get("https://127.0.0.1:14000/dir")
	dir := map[string]any{}
	_ = json.Unmarshal([]byte(strings.ReplaceAll(text, "127.0.0.1:14000", pebbleFront)), &dir)
	dir[field] = value
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(dir)
}

// signedPayload returns what a request to a CA says, and leaves its body for the CA.
func signedPayload(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(strings.NewReader(string(body)))
	var signed struct{ Payload string }
	_ = json.Unmarshal(body, &signed)
	payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
	return string(payload)
}
