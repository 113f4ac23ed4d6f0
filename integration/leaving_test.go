package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// stubborn returns the command of a whoami that serves after SIGTERM, and a function that ends it. The file at asked
// appears when the signal has come.
func (s site) stubborn(script string) (command, asked string, end func()) {
	dir := s.TempDir()
	asked = filepath.Join(dir, "asked")
	command = fmt.Sprintf(`sh -c 'trap "touch %s" TERM; setsid %s/whoami & until test -e %s/end; do %s; sleep 0.05; done; kill $!'`,
		asked, bin, dir, script)
	end = func() { s.must(os.WriteFile(filepath.Join(dir, "end"), nil, 0o600)) }
	return command, asked, end
}

func (s site) awaitFile(path string) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		_, err := os.Stat(path)
		return err
	})
}

// TestATaskKeepsItsRights: after its service is removed, a task reaches what the rules let it reach, until it has ended.
func TestATaskKeepsItsRights(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.whoami("db", 1, "--network app --allow-from worker --constraint node.name==node2")
	log := filepath.Join(t.TempDir(), "log")
	command, asked, end := s.stubborn("curl -sm 5 -o /dev/null http://db/; echo $? >>" + log)
	s.ok("node1", "shoal svc create --name worker --network app --allow-to db --stop-grace-period 1m --constraint node.name==node3 -- %s", command)
	kept := s.line("worker.1", "db", 9000)
	defer kept.close()
	kept.say("before")
	results := func() []string {
		b, _ := os.ReadFile(log) // it may not be there yet
		return strings.Fields(string(b))
	}
	s.awaitFile(log)
	before := len(results())

	removed := make(chan result)
	go func() { removed <- s.on("node1", "shoal", "svc", "rm", "worker") }()
	s.awaitFile(asked)
	since := len(results())
	s.eventually(slow(20*time.Second), func() error {
		if n := len(results()) - since; n < 20 {
			return fmt.Errorf("%d requests since SIGTERM", n)
		}
		return nil
	})
	kept.say("while it stops")
	if got := strings.Join(results()[before:], ""); strings.Trim(got, "0") != "" {
		t.Errorf("curl's exit statuses: %s", got)
	}
	end()
	if r := <-removed; r.code != 0 {
		t.Errorf("svc rm: %+v", r)
	}

	// One command lifts all rules.
	s.ok("node1", "shoal svc update --allow-from-rm worker --allow-from-rm none db")
	s.fromAfar("db", "app")
}

// TestAStoppingReplicaKeepsItsPort: a balancer outside has time to notice that a node's last replica goes.
func TestAStoppingReplicaKeepsItsPort(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	command, asked, end := s.stubborn(":")
	s.ok("node1", "shoal svc create --name web --network app -p published=8090,target=80,mode=local --stop-grace-period 1m "+
		"--constraint node.name==node2 -- %s", command)
	s.ok("node1", "shoal svc scale -d web=0")
	s.awaitFile(asked)
	at := s.addrOf("node2")
	if got, _ := s.client("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", "https://"+at+":2377/health/8090"); got != "503" {
		t.Errorf("health of the port: %s, want 503", got)
	}
	s.fair("while it stops", s.outsideLoad("-n", "10", "http://"+at+":8090/"), 1)
	end()
	s.eventually(slow(10*time.Second), func() error {
		if l := s.outsideLoad("-n", "1", "http://"+at+":8090/"); l.Errors["connection refused"] != 1 {
			return fmt.Errorf("after its end: %+v", l)
		}
		return nil
	})
}

// TestAPortMovesToAnotherNetwork: no request is lost at any node while a service leaves the network of its port.
func TestAPortMovesToAnotherNetwork(t *testing.T) {
	s := shared(t)
	for _, n := range []string{"first", "second", "third"} {
		s.ok("node1", "shoal net create %s", n)
	}
	s.whoami("web", 2, "--network first --network second -p 8080:80 --update-monitor 200ms --constraint node.name!=node1")
	var stops []func() string
	for _, n := range nodes {
		stops = append(stops, s.startLoad(ipvsRoute{name: n, client: s.outsideNetns(), url: "http://" + s.addrOf(n) + ":8080/"}, "-rate", "60"))
	}
	// The port's requests take turns of the same virtual IP, so a task's own don't alternate.
	reach := func(network string) { s.fromAfarAt(s.reachedAll, "web", network, 9000) }
	reach("first")
	st := &timeline{site: s}
	st.run("shoal net disconnect first web")
	reach("second")
	st.run("shoal svc update --network-rm second --network-add third web")
	reach("third")
	st.run("shoal svc rollback web")
	reach("second")
	for i, stop := range stops {
		st.lostNothing(nodes[i], stop(), 10)
	}
	s.fromAfar("web", "second", "8080")
}

// TestAClientMovesToAnotherNetwork: its names lead to the new network only when it is there.
func TestAClientMovesToAnotherNetwork(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create first")
	s.ok("node1", "shoal net create second")
	s.whoami("web", 1, "--network first --network second --constraint node.name==node2")
	s.ok("node1", "shoal svc create --name front --network first --constraint node.name==node3 -- sleep 1d")
	l := s.under("front.1", 4, func() {
		s.ok("node1", "shoal svc update --network-rm first --network-add second front")
		s.ok("node1", "shoal svc rollback front")
	})
	if l.Failed > 0 || len(l.Clients) < 2 {
		t.Errorf("%+v", l)
	}
}

// TestARuleWithThePublishedPort: such a rule admits nobody, and the commands say so.
func TestARuleWithThePublishedPort(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	const text = "admits no client of port 8081"
	r := s.on("node1", words("shoal svc create --name web --network app -p 8081:80 --allow-from 0.0.0.0/0:8081 -- "+bin+"/whoami")...)
	s.wantIn("svc create", r.err, text)
	s.says("shoal svc ps web", text)
	s.says("shoal doctor", text)
	s.ok("node1", "shoal svc update --allow-from-rm 0.0.0.0/0:8081 --allow-from-add 0.0.0.0/0:80 web")
	s.fair("outside", s.outsideLoad("-n", "3", "http://"+s.addrOf("node3")+":8081/"), 1)
	if out := s.ok("node1", "shoal svc ps web"); strings.Contains(out, text) {
		t.Errorf("svc ps: %s", out)
	}
}

// testPortsOfTwoNetworks: clients of a published port enter by the first network that has their version of IP.
func testPortsOfTwoNetworks(t *testing.T, s site) {
	s.ok("node1", "shoal net create four")
	s.ok("node1", "shoal net create --subnet 10.85.0.0/24 --subnet fd85::/64 both")
	s.whoami("web", 2, "--network four --network both -p 8080:80 --constraint node.name!=node1")
	for _, n := range s.Nodes() {
		for host, client := range map[string]string{n.Addr.String(): outsideAddr, "[" + n.Addr6.String() + "]": "fd00:172:30::fe"} {
			l := s.outsideLoad("-n", "10", "http://"+host+":8080/")
			if s.fair(host, l, 2); l.Clients[client] != 10 {
				t.Errorf("%s: servers saw %v", host, l.Clients)
			}
		}
	}
}
