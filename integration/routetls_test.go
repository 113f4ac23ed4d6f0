package integration

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/lab"
)

// awaitCurl waits until curl on node1 gets an answer from a node's proxy whose body and status end with want.
func (s site) awaitCurl(node int, want string, args ...string) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		r := s.on("node1", append([]string{"curl", "-sSk", "-m", "10", "--noproxy", "*", "-w", " %{http_code}", "--connect-to",
			fmt.Sprintf("::%s:", s.NodeList[node-1].Addr)}, args...)...)
		if !strings.HasSuffix(r.out, want) {
			return fmt.Errorf("curl %s at node%d: %s%s, want %s", args, node, r.out, r.err, want)
		}
		return nil
	})
}

// TestRouteChallengeOnPort443 has a CA that can't reach port 80, and asks the leader or a worker.
func TestRouteChallengeOnPort443(t *testing.T) {
	long(t)
	s := own(t, "routealpn", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create app")
	for _, n := range s.NodeList {
		s.ok(n.Name, "iptables -A INPUT -p tcp --dport 80 -j REJECT --reject-with tcp-reset")
	}
	p := s.pebble(2, time.Hour)
	s.whoami("shop", 1, "-d --network app --route a.shop.org:80")
	failure := func(host string) string {
		return s.awaitCertificate("node1", host, func(c hostCertificate) bool { return c.State == "failed" }).Message
	}
	s.wantIn("the message", failure("a.shop.org"), "on port 80", "challenge=tls-alpn", "challenge=dns")
	s.ok("node1", "shoal svc update --route-add a.shop.org:80,challenge=tls-alpn shop")
	serial := s.awaitServed("a.shop.org", p.root(), 1, 2)
	p.resolve("a.shop.org", s.NodeList[0].Addr.String())
	s.ok("node1", "shoal route renew a.shop.org")
	s.awaitCertificate("node1", "a.shop.org", func(c hostCertificate) bool { return c.Serial != serial })

	t.Log("for all hosts, beside client certificates and a route that passes all other TLS through")
	s.ok("node1", "shoal route config --challenge tls-alpn")
	s.ok("node1", "shoal route config --dns-provider none")
	s.ok("node1", "shoal secret create ca %s", s.tempFile("cert.pem", string(certpemtest.Valid().Chain)))
	p.resolve("wrong.shop.org", "172.30.0.254")
	s.ok("node1", "shoal svc update -d --route-add b.shop.org:80,client-ca=ca --route-add wrong.shop.org:80 --route-add *:80,passthrough shop")
	s.awaitServed("b.shop.org", p.root(), 1, 2)
	s.wantIn("the message", failure("wrong.shop.org"), "on port 443", "challenge=dns", "--challenge http")
}

// TestRouteClientCertificates asks curl for certificates, also after the authority has changed.
func TestRouteClientCertificates(t *testing.T) {
	s := own(t, "routeca", lab.Options{Nodes: 2, Managers: 1})
	ca, next := certpemtest.Valid(), certpemtest.Valid()
	cert := s.tempFile("cert.pem", certpemtest.File(certpemtest.Signed(ca, x509.Certificate{DNSNames: []string{"client"}})))
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal secret create ca %s", s.tempFile("cert.pem", "\ufeff"+strings.ReplaceAll(string(ca.Chain), "\n", "\r\n")))
	s.whoami("shop", 1, "--network app --constraint node.name==node1 --route a.test:80 --route open.test:80")
	s.awaitCurl(2, "200", "https://a.test/admins")
	s.ok("node1", "shoal svc update --route-add a.test/admin:80,match=partial,client-ca=ca shop")
	for node := 1; node <= 2; node++ {
		s.awaitCurl(node, "200", "--cert", cert, "https://a.test/admins")
		s.awaitCurl(node, "200", "--cert", cert, "--tls-max", "1.2", "https://a.test/admins")
		s.awaitCurl(node, "403", "https://a.test/admins")
		s.awaitCurl(node, "308", "http://a.test/admins")
		s.awaitCurl(node, "421", "-H", "Host: a.test", "https://open.test/admins")
	}
	s.wantIn("trace", s.ok("node1", "shoal trace 172.30.0.254 https://a.test/admin"), "if the client has a certificate")
	s.fails("node1", "private key", "shoal secret update ca %s", s.tempFile("cert.pem", certpemtest.File(next)))
	s.ok("node1", "shoal secret update ca %s", s.tempFile("cert.pem", string(next.Chain)))
	s.awaitCurl(2, "403", "--cert", cert, "https://a.test/admins")
}

// TestRouteFaultsAreNamed has nginx behind routes with a wrong scheme, and a node that rejects the proxy's connections.
func TestRouteFaultsAreNamed(t *testing.T) {
	long(t)
	s := own(t, "routewhy", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create app")
	config := s.tempFile("nginx.conf", fmt.Sprintf(`daemon off; master_process off; pid %s/pid; events {}
http { access_log off; server { listen 80; listen 443 ssl; ssl_certificate %s; ssl_certificate_key %[2]s; return 200 $ssl_server_name; } }`,
		t.TempDir(), s.tempFile("cert.pem", certpemtest.File(certpemtest.Valid("any")))))
	s.ok("node1", "shoal svc create --name web --network app --route one.test:443 --route two.test:80,scheme=https -- nginx -e stderr -c %s", config)
	traceFails := func(url string, wants ...string) {
		t.Helper()
		r := s.on("node1", "shoal", "trace", "172.30.0.254", url)
		s.wantIn("trace", r.out, wants...)
		if r.code == 0 || strings.Contains(r.out, "reaches") {
			t.Errorf("trace to %s succeeds:\n%s", url, r.out)
		}
	}
	s.awaitCurl(2, "400", "https://one.test")
	s.awaitCurl(2, "502", "https://two.test")
	traceFails("https://one.test", "port 443 has understood no request", "give the route the option scheme=https")
	traceFails("https://two.test", "port 80 speaks no TLS", "leave out the route's option scheme=https")
	s.awaitDoctorSays("node2", "give the route the option scheme=https")
	s.awaitDoctorSays("node2", "leave out the route's option scheme=https")

	s.ok("node1", "shoal svc update --route-add one.test:443,scheme=https --route-add two.test:443,scheme=https web")
	for _, host := range []string{"one.test", "two.test", "one.test"} {
		s.awaitCurl(2, host+" 200", "https://"+host)
		s.ok("node1", "shoal trace 172.30.0.254 https://%s", host)
	}

	s.ok("node2", "iptables -A OUTPUT -d 169.254.0.0/16 -p tcp -j REJECT --reject-with tcp-reset")
	s.awaitCurl(2, "502", "https://one.test")
	report := s.on("node2", "shoal", "doctor").out
	s.wantIn("doctor", report, "fail: on this node, ", "chain OUTPUT")
	if strings.Contains(report, "health check") || strings.Contains(report, "scheme") {
		t.Errorf("doctor blames the replica or the route:\n%s", report)
	}
	traceFails("https://one.test", "chain OUTPUT")
}
