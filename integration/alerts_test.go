package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// quickAlerts returns a file with the shipped alerts, whose minutes have become seconds, and the alerts' names.
func (s site) quickAlerts() (file string, names []string) {
	s.Helper()
	text, err := os.ReadFile(filepath.Join(repo, "deploy/grafana/alerts.yml"))
	s.must(err)
	rules := regexp.MustCompile(`for: \w+`).ReplaceAllString(string(text), "for: 2s")
	rules = strings.NewReplacer("[5m]", "[20s]", "[15m:30s]", "[15m:1s]").Replace(rules)
	for _, match := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		names = append(names, match[1])
	}
	return s.tempFile("alerts.yml", rules), names
}

// TestAlerts loads the shipped alerts into Prometheus. No healthy kind of service raises one, and each fault raises its own.
func TestAlerts(t *testing.T) {
	long(t)
	s := own(t, "alerts", lab.Options{Nodes: 4, Managers: 3, DiskBytes: 256 << 20, AgentArgs: []string{"--metrics-addr", ":9947"}})
	token := s.ok("node1", "shoal token show -q worker")
	s.ok("node4", "shoal leave")
	s.ok("node1", "shoal net create app")
	s.serveWhoami(s.underlayNetns(), "-http", ":8000", "-udp", "", "-tcp", "")
	server := "-- " + filepath.Join(bin, "whoami")
	for name, flags := range map[string]string{
		"web": "--replicas 2 --publish 8080:80 --route web.test:80 " + server, "everywhere": "--mode global " + server,
		"dnsrr": "--endpoint-mode dnsrr " + server, "stopped": "--replicas 0 " + server, "canary": "--replicas 2 " + server,
		"worker": "-- sleep 1d", "checked": "--health-cmd true --health-interval 1s -- sleep 1d",
		"nowhere": "--mode global --constraint node.labels.gpu==yes -- sleep 1d",
		"job":     "--mode replicated-job -- true", "jobs": "--mode global-job -- true", "long-job": "--mode replicated-job -- sleep 1d",
		"once": "--restart-condition none -- true", "until-done": "--restart-condition on-failure -- true",
		"daily": "--restart-delay 24h -- true", "outside": "--backend 172.30.0.254:8000", "attached": "--attach label=app",
		"nightly": "--schedule @daily -- true", "often": "--schedule '@every 2s' -- true",
	} {
		s.ok("node1", "shoal svc create -d --name %s --network app %s", name, flags)
	}
	s.ok("node1", "shoal svc update -q --label-add settled=yes canary")
	s.ok("node1", "shoal svc update -q --canary 50 --env-add V=2 canary")
	rules, untried := s.quickAlerts()
	s.prometheus(rules, time.Second)
	s.eventually(slow(90*time.Second), func() error {
		scrapes, err := s.query(`min(count_over_time(up[1m])) >= 10`)
		raised, _ := s.query(`count_over_time(ALERTS[8s])`)
		if len(scrapes) == 0 || len(raised) > 0 {
			return fmt.Errorf("a healthy cluster has the alerts %v, after %v scrapes (%w)", raised, scrapes, err)
		}
		return nil
	})

	// raises repeats a fault, if that is given, until its alerts fire.
	raises := func(fault func(), alerts ...string) {
		t.Helper()
		for _, alert := range alerts {
			name, labels, _ := strings.Cut(alert, ",")
			untried = slices.DeleteFunc(untried, func(n string) bool { return n == name })
			s.eventually(slow(90*time.Second), func() error {
				found, err := s.query(fmt.Sprintf(`ALERTS{alertstate="firing",alertname=%q,%s}`, name, labels))
				if len(found) > 0 {
					return nil
				}
				if fault != nil {
					fault()
				}
				return fmt.Errorf("%s doesn't fire (%w)", alert, err)
			})
		}
	}
	s.ok("node1", "shoal svc create -d --name crashes --network app --restart-delay 24h -- false")
	s.ok("node1", "shoal svc create -d --name deaf --network app --publish 8081:80 -- sleep 1d")
	s.ok("node1", "shoal svc create -d --name fails --network app --schedule '@every 2s' -- false")
	s.ok("node1", "shoal svc create -d --name gives-up --network app --mode replicated-job --restart-condition none -- false")
	s.ok("node1", "shoal svc create -d --name hangs --network app --schedule '@every 1s' -- sleep 1d")
	s.ok("node1", "shoal route config --issuer https://127.0.0.1:1/dir")
	s.ok("node1", "shoal svc update -d --route-add www.shop.org:80 web")
	raises(nil, `ShoalServiceDown,service="crashes"`, `ShoalServiceDegraded,service="crashes"`, `ShoalVIPWithoutBackend,service="deaf"`,
		"ShoalRouteCertificates", `ShoalJobFailed,service="fails"`, `ShoalJobFailed,service="gives-up"`)
	raises(func() { s.on("node4", "bash", "-c", "for i in {1..300}; do echo $i > /dev/udp/172.30.0.2/7946; done") }, "ShoalGossipRefused")
	raises(func() { s.on("node4", "shoal", "join", "--token", token[:len(token)-8]+"aaaaaaaa", "172.30.0.1") }, "ShoalWrongTokens")
	raises(func() {
		s.on("node2", "shoal", "run", "--rm", "--network", "app", "--dns", "172.30.0.254", "--", "getent", "hosts", "nosuch.example.com")
	}, "ShoalResolversFailing")
	for range 5 {
		s.eventually(slow(30*time.Second), func() error { return contains(s.on("node1", "shoal", "node", "ls").out, "leader") })
		leader, _ := s.leaderAndOthers()
		s.restart(leader)
	}
	raises(func() { leader, _ := s.leaderAndOthers(); s.restart(leader) }, "ShoalElections")
	raises(nil, `ShoalJobOverdue,service="hangs"`)
	version := strings.Fields(s.ok("node1", "shoal version"))[1]
	s.restartWith("node3", version, "9"+version[1:])
	raises(nil, "ShoalVersionsDiffer")
	s.must(s.FillDisk("node3"))
	s.ok("node1", "shoal svc scale -d worker=6")
	raises(nil, "ShoalDiskFault", "ShoalDiskFills")
	s.must(s.Kill(t.Context(), "node3"))
	raises(nil, "ShoalAgentDown", "ShoalManagerMissing", "ShoalNodeDown")
	s.must(s.Kill(t.Context(), "node2"))
	raises(nil, "ShoalNoLeader")

	manual, err := os.ReadFile(filepath.Join(repo, "docs/operate/metrics.md"))
	s.must(err)
	for _, name := range untried {
		if !strings.Contains(string(manual), "`"+name+"`") {
			t.Errorf("no fault here raises %s, and docs/operate/metrics.md doesn't say so", name)
		}
	}
}

// restartWith restarts an agent from a copy of the binary, in which a text is another of the same length.
func (s site) restartWith(node, text, other string) {
	s.Helper()
	usual := s.Binary
	program, err := os.ReadFile(usual)
	s.must(err)
	s.Binary = s.tempFile("shoal", strings.ReplaceAll(string(program), text, other))
	defer func() { s.Binary = usual }()
	s.must(os.Chmod(s.Binary, 0o700))
	s.restartAgent(node)
}
