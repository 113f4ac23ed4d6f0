package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// advisedCommand finds the command in a line of doctor about a firewall.
var advisedCommand = regexp.MustCompile(`(?m)^(?:warning|problem) +firewall .*? '((?:nft|ip6?tables)[^']+)'`)

// followFirewallAdvice runs doctor's first command for a node's firewall.
func (s site) followFirewallAdvice(node string) {
	s.Helper()
	out := s.on(node, "shoal", "doctor").out
	m := advisedCommand.FindStringSubmatch(out)
	if m == nil {
		s.Fatalf("doctor has no command for the firewall:\n%s", out)
	}
	s.ok(node, "sh -c '%s'", m[1])
}

// TestFirewallAdvice runs doctor's commands for firewalls. Afterwards a published port and the way
// out work, and clients that are banned, before or later, get nothing.
func TestFirewallAdvice(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "itadv", lab.Options{Nodes: 1, IP: lab.Dual})
	s.ok("node1", "shoal net create --subnet 10.77.0.0/24 --subnet fd77::/64 app")
	s.whoami("web", 1, "--network app -p 8080:80")
	defer s.outside("8099")()
	type family struct{ node, good, banned, bannedLater string }
	v4 := family{"172.30.0.1", "172.30.0.97", "172.30.0.98", "172.30.0.99"}
	v6 := family{"[fd00:172:30::1]", "fd00:172:30::97", "fd00:172:30::98", "fd00:172:30::99"}
	for _, a := range []string{v4.good, v4.banned, v4.bannedLater, v6.good, v6.banned, v6.bannedLater} {
		if _, err := s.client("ip", "address", "add", a, "dev", "br0", "nodad"); err != nil {
			t.Fatal(err)
		}
	}
	gets := func(f family, from string, wait time.Duration) error {
		_, err := s.client("curl", "-sf", "-m", fmt.Sprint(wait.Seconds()), "--interface", from, "http://"+f.node+":8080/")
		return err
	}
	const (
		// Docker before version 28.2 ends its chain with RETURN.
		docker     = "T -N DOCKER-USER; T -A DOCKER-USER -j RETURN; T -A FORWARD -j DOCKER-USER; T -P FORWARD DROP; T -I DOCKER-USER -s BANNED -j DROP"
		fail2ban   = "T -N f2b; T -A f2b -j RETURN; T -I DOCKER-USER -p tcp -j f2b; T -I f2b 1 -s LATER -j REJECT"
		early      = "; T -I DOCKER-USER -i sho+ -j ACCEPT; T -I DOCKER-USER -o sho+ -j ACCEPT"
		lastReject = "T -A FORWARD -s BANNED -j DROP; T -A FORWARD -m comment --comment rest -j REJECT"
		insert     = "T -I FORWARD -s LATER -j DROP"
		chain      = `T add table inet fw; T "add chain inet fw pass { type filter hook forward priority 0; }"; T add rule inet fw pass ip saddr BANNED drop; `
		nftInsert  = "T insert rule inet fw pass ip saddr LATER drop"
	)
	for _, c := range []struct {
		name, tool, rules, later string
		family
		commands int
	}{
		{"Docker", "iptables-nft", docker, fail2ban, v4, 1},
		{"Docker, IPv6", "ip6tables-nft", docker, fail2ban, v6, 1},
		{"Docker, legacy", "iptables-legacy", docker, fail2ban, v4, 1},
		{"Docker, legacy, IPv6", "ip6tables-legacy", docker, fail2ban, v6, 1},
		{"accepted before the bans", "iptables-nft", docker + early, fail2ban, v4, 2},
		{"accepted before the bans, legacy", "iptables-legacy", docker + early, fail2ban, v4, 2},
		{"a last rule rejects", "iptables-nft", lastReject, insert, v4, 1},
		{"a last rule rejects, legacy", "iptables-legacy", lastReject, insert, v4, 1},
		{"nftables with a policy", "nft", chain + `T "add chain inet fw pass { policy drop; }"`, nftInsert, v4, 1},
		{"nftables with a last rule", "nft", chain + "T add rule inet fw pass counter drop", nftInsert, v4, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := site{t, s.Lab}
			run := func(script string) {
				t.Helper()
				s.ok("node1", "sh -ec '%s'", regexp.MustCompile(`\bT\b`).ReplaceAllString(strings.NewReplacer("BANNED", c.banned, "LATER", c.bannedLater).Replace(script), c.tool))
			}
			run(c.rules)
			if c.tool == "nft" {
				defer run("T delete table inet fw")
			} else {
				defer run("T -P FORWARD ACCEPT; T -F; T -X")
			}
			for range c.commands {
				s.followFirewallAdvice("node1")
			}
			if out := s.on("node1", "shoal", "doctor").out; !strings.Contains(out, "the host's rules don't block Shoal") {
				t.Errorf("doctor after its advice:\n%s", out)
			}
			run(c.later)
			s.eventually(slow(15*time.Second), func() error { return gets(c.family, c.good, slow(3*time.Second)) })
			s.ok("node1", "shoal exec web.1 curl -sf -m 30 http://%s:8099/", outsideAddr)
			for _, from := range []string{c.banned, c.bannedLater} {
				if gets(c.family, from, 500*time.Millisecond) == nil {
					t.Errorf("%s is banned, and got an answer", from)
				}
			}
		})
	}
}

// TestFirewallOfTheManual: a default cluster works behind the manual's rules, with VXLAN's port closed on the wire. Without
// the rule for decrypted packets, doctor names that one cause, and its command helps.
func TestFirewallOfTheManual(t *testing.T) {
	t.Parallel()
	s := own(t, "itman", lab.Options{Nodes: 2, Managers: 1})
	page, err := os.ReadFile(filepath.Join(repo, "docs/start/install.md"))
	s.must(err)
	rules := regexp.MustCompile(`(?s)table inet filter \{.*?\n\}`).FindString(string(page))
	rules = regexp.MustCompile(`# only with --encrypt=false:\n.*`).ReplaceAllString(strings.ReplaceAll(rules, "192.0.2.", "172.30.0."), "")
	load := func(node, text string) {
		file := filepath.Join(t.TempDir(), "nftables.conf")
		s.must(os.WriteFile(file, []byte("table inet filter\ndelete table inet filter\n"+text+"\n"), 0o600))
		s.ok(node, "nft -f %s", file)
	}
	load("node1", rules)
	load("node2", rules)
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	works := func() {
		t.Helper()
		s.awaitHealthy()
		s.fair("by name", s.inTask("c", "-n 6 http://web/"), 1)
		s.wantIn("doctor", s.on("node2", "shoal", "doctor").out, "the host's rules don't block Shoal")
	}
	works()
	for _, text := range []string{
		strings.Replace(rules, `iifname "shw*" udp dport 4789 accept`, "", 1),
		"table inet filter { chain input { type filter hook input priority filter; udp dport 4789 drop; }; }",
	} {
		load("node2", text)
		s.awaitDoctorSays("node2", "unreachable over VXLAN")
		s.oneCause("node2", "4789/udp on the interfaces shw0, shw1 and shwx")
		s.followFirewallAdvice("node2")
		works()
	}
}

// testPortAdvice: where a rule drops the control port, doctor's command opens it to the nodes only.
func testPortAdvice(t *testing.T, s site) {
	for _, c := range []struct{ rules, undo string }{
		{`nft "add table inet fw; add chain inet fw in { type filter hook input priority 0; }; add rule inet fw in tcp dport 2377 reject"`, "nft delete table inet fw"},
		{"iptables-nft -A INPUT -p tcp --dport 22 -j ACCEPT; iptables-nft -A INPUT -p tcp --dport 2377 -j DROP", "iptables-nft -F"},
	} {
		s.ok("node2", "sh -ec '%s'", c.rules)
		s.followFirewallAdvice("node2")
		s.ok("node1", "nc -z -w 30 %s 2377", s.addrOf("node2"))
		if _, err := s.client("nc", "-z", "-w", "1", fmt.Sprint(s.addrOf("node2")), "2377"); err == nil {
			t.Errorf("%s: after doctor's command, a machine that is no node can connect", c.rules)
		}
		s.ok("node2", "%s", c.undo)
	}
}
