package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// answersAt waits until the outside client gets an answer from a URL, with the host a.test.
func (s site) answersAt(url string) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		_, err := s.client("curl", "-sf", "-m", "2", "-H", "Host: a.test", url)
		return err
	})
}

// TestSavedRules: a node's saved rules load while it runs and at its boot. Open connections survive each reload, and
// what is out of date in the copy goes.
func TestSavedRules(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "sv", lab.Options{Unencrypted: true, Nodes: 2, IP: lab.Dual})
	w := plainLab{twin: twinOf(s, "auto")}
	s.ok("node1", "shoal net create --opt multicast later")
	s.ok("node1", "shoal address create public 172.30.0.100 fd00:172:30::100")
	s.whoami("all", 2, "--network app --network later -p 8081:80 --egress public --route http://a.test:80")
	s.ok("node1", "shoal svc create -d --name db --network app --backend %s:%d", lab.Outside, twinPort)
	s.ok("node1", "shoal net update --opt encrypted later")
	loads := []*plainLoad{w.start(w.routes[routeOtherNode], upward|downward), w.start(w.routes[routeOutside], upward|downward)}
	file := filepath.Join(t.TempDir(), "nftables.conf")
	w.shell(w.hosts[0], "nft add table inet own; nft list ruleset > "+file)
	s.ok("node1", "shoal svc update -q --publish-rm 8081:80 --publish-add 8082:80 all")
	works := func() {
		t.Helper()
		for _, at := range []string{"172.30.0.1:8082", "[fd00:172:30::1]:8082", "172.30.0.100:8082", "172.30.0.1"} {
			s.answersAt("http://" + at)
		}
		s.eventually(slow(20*time.Second), func() error {
			if rules := s.ok("node1", "nft list ruleset"); strings.Contains(rules, "tcp . 8081") || !strings.Contains(rules, "inet own") {
				return fmt.Errorf("the rules have the former port, or lack the operator's table:\n%s", rules)
			}
			return nil
		})
	}
	for _, reload := range []string{"echo 'flush ruleset; add table inet own'", "cat " + file, "echo flush ruleset; cat " + file} {
		w.shell(w.hosts[0], "{ "+reload+"; } | nft -f -")
		works()
		for _, l := range loads {
			w.progress(reload, l)
		}
	}
	for _, l := range loads {
		w.pause("after the reloads", l)
		l.reset()
	}
	s.must(s.PowerCut(t.Context(), "node1"))
	w.shell(w.hosts[0], "nft -f "+file)
	s.startAgent("node1")
	works()

	s.ok("node1", "shoal leave --force")
	onlyOwn := func(when string) {
		if left := s.ok("node1", "nft list tables"); left != "table inet own" {
			t.Errorf("%s, the node has:\n%s", when, left)
		}
	}
	onlyOwn("after leaving")
	w.shell(w.hosts[0], "nft -f "+file)
	s.wantIn("doctor", s.on("node1", "shoal", "doctor").out, "a saved copy of table")
	s.must(s.KillAgent("node1"))
	s.startAgent("node1")
	onlyOwn("after a start outside of a cluster")
}

// TestOutputChain: doctor and trace name a rule that rejects the node's packets to link-local addresses, and their command helps.
func TestOutputChain(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "oc", lab.Options{Nodes: 1, Mesh: true})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --route http://a.test:80")
	s.answersAt("http://" + s.NodeList[0].Addr.String())
	s.ok("node1", "sh -ec 'iptables -N Cloud; iptables -A OUTPUT -d 169.254.0.0/16 -j Cloud; iptables -A Cloud -p tcp -j REJECT --reject-with tcp-reset'")
	const remedy = "iptables -I Cloud 1 -o sho+ -j ACCEPT"
	doctor, trace := s.on("node1", "shoal", "doctor").out, s.on("node1", "shoal", "trace", s.Gateway().String(), "http://a.test/").out
	for _, want := range []string{"chain Cloud", remedy} {
		s.wantIn("doctor", doctor, want)
		s.wantIn("trace", trace, want)
	}
	s.wantIn("doctor", doctor, "routes answer 502, and tasks get no answers")
	s.followFirewallAdvice("node1")
	s.answersAt("http://" + s.NodeList[0].Addr.String())
	s.ok("node1", "shoal trace %s http://a.test/", s.Gateway())
	s.wantIn("doctor", s.on("node1", "shoal", "doctor").out, "the host's rules don't block Shoal")
}

// TestTwoAgents: a second agent in a node's namespace leaves the first one's devices and routes alone, and warns.
func TestTwoAgents(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "ta", lab.Options{Nodes: 1})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app -p 8080:80")
	const list = "sh -c 'ip -o link | cut -d: -f1,2; ip route'"
	before, dir := s.ok("node1", list), filepath.Join(s.Dir, "b")
	socket := filepath.Join(dir, "run", "sock")
	agent := exec.Command(filepath.Join(bin, "shoal"), "agent", "--instance", s.NodeList[0].Netns+"-b", "--data-dir", dir+"/data",
		"--run-dir", dir+"/run", "--socket", socket, "--containerd", "", "--control-port", "2477", "--gossip-port", "8946", "--encryption-port", "8947")
	s.must(nl.Do(s.NodeList[0].Netns, agent.Start))
	second := func(command string) result { return s.on("node1", "shoal", "--socket", socket, command) }
	defer func() {
		s.on("node1", "shoal", "--socket", socket, "leave", "--force")
		_ = agent.Process.Signal(syscall.SIGTERM)
		_ = agent.Wait()
	}()
	s.eventually(slow(30*time.Second), func() error {
		if out := second("doctor").out; !strings.Contains(out, "another agent uses this network namespace") {
			return fmt.Errorf("the second agent's doctor says: %s", out)
		}
		return nil
	})
	for _, command := range []string{
		"init --encrypt=false --advertise-addr 172.30.0.1 --data-path-port 4790 --default-addr-pool 10.99.0.0/16",
		"net create other", "svc create -q --name other --network other -p 8090:80 -- " + bin + "/whoami", "leave --force",
	} {
		s.ok("node1", "shoal --socket %s %s", socket, command)
		if strings.HasPrefix(command, "svc") {
			s.answersAt("http://172.30.0.1:8090")
		}
		now := s.ok("node1", list)
		for line := range strings.Lines(before) {
			s.wantIn("devices and routes after "+command, now, strings.TrimSpace(line))
		}
		_, err := s.client("curl", "-sf", "-m", "10", "http://172.30.0.1:8080")
		s.must(err)
	}
}

// TestPlainTCPFollowsRoutingRules: a connection returns to VXLAN while a rule gives that its own way.
func TestPlainTCPFollowsRoutingRules(t *testing.T) {
	long(t)
	needFastPath(t)
	t.Parallel()
	w := newPlainLab(t, "pr")
	l := w.start(w.routes[routeFar], upward)
	w.await("without a rule", l, "plain", soon())
	gateway := w.NodeList[1].Addr.Next()
	w.shell(w.router, fmt.Sprintf("ip address add %s dev lo", gateway))
	w.shell(w.hosts[1], fmt.Sprintf("ip route add default via %s table 100; ip rule add pref 9 ipproto udp dport 4789 lookup 100", gateway))
	w.await("with a rule", l, "tunnel", slow(5*time.Second))
	w.wantIn("doctor", w.on("node1", "shoal", "doctor").out, "a routing rule gives VXLAN its own path")
	w.shell(w.hosts[1], "ip rule del pref 9")
	w.await("after the rule", l, "plain", soon())
	w.finish("after the rule", l)
}
