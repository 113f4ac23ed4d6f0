package integration

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// farLab has three managers with addresses of the mesh, which are routed without it: node1 in one site, and node2 and
// node3 in another. Each site has one task as a client, and two replicas of web that prefer their zone.
func farLab(t *testing.T, name string, delay time.Duration) site {
	s := own(t, name, lab.Options{Unencrypted: true, Nodes: 3, Sites: []lab.Site{
		{Name: "cloud", Nodes: []string{"node1"}, NAT: lab.NATOpen, Range: netip.MustParsePrefix("240.85.1.0/24")},
		{Name: "home", Nodes: []string{"node2", "node3"}, NAT: lab.NATOpen, Range: netip.MustParsePrefix("240.85.2.0/24"),
			Delay: delay, Jitter: delay / 5, Loss: 1},
	}})
	s.ok("node1", "shoal net create app")
	for _, n := range s.Nodes() {
		s.ok("node1", "shoal node update --label-add zone=%s %s", n.Site, n.Name)
	}
	s.ok("node2", "shoal run -d --name cloud --node node1 --network app -- sleep 1d")
	s.ok("node1", "shoal run -d --name home --node node2 --network app -- sleep 1d")
	s.whoami("web", 3, "--network app --prefer zone --replicas-max-per-node 1 --update-monitor 200ms")
	return s
}

// logged counts the lines with one of the texts in all agents' logs.
func (s site) logged(texts ...string) (n int) {
	s.Helper()
	for _, node := range s.Nodes() {
		b, err := os.ReadFile(filepath.Join(node.Dir, "agent.log"))
		if err != nil {
			s.Fatal(err)
		}
		for _, text := range texts {
			n += strings.Count(string(b), text)
		}
	}
	return n
}

// repairWay loses all packets between the sites for as long as the mesh may take to repair a way.
func (s site) repairWay() {
	s.Helper()
	before := s.ok("node1", "shoal svc ps -q web")
	for _, loss := range []float64{100, 1} {
		if err := s.ChangeSite(s.Context(), "home", func(x *lab.Site) { x.Loss = loss }); err != nil {
			s.Fatal(err)
		}
		if loss == 100 {
			time.Sleep(5 * time.Second)
		}
	}
	healed := time.Now()
	s.eventually(slow(30*time.Second), func() error {
		if bad, good := s.logged("was=alive"), s.logged("state=alive"); good < bad {
			return fmt.Errorf("%d times a node became suspect, and %d times it came back", bad, good)
		}
		return nil
	})
	s.Logf("all nodes are alive %s after the repair", time.Since(healed))
	s.ok("node1", "shoal svc update --label-add at=%d web", healed.Unix())
	s.Logf("a change is made %s after the repair", time.Since(healed))
	s.awaitHealthy()
	if now := s.ok("node1", "shoal svc ps -q web"); now != before {
		s.Errorf("the replicas were %s, and are %s", before, now)
	}
	if n := s.logged("node is dead", "status=down", "unreachable over VXLAN"); n > 0 {
		s.Errorf("%d times a node was dead, down or unreachable", n)
	}
}

func TestDistance(t *testing.T) {
	s := farLab(t, "far", 50*time.Millisecond)
	s.fair("in the cloud", s.inTask("cloud", "-n 20 http://web/"), 1)
	s.fair("at home", s.inTask("home", "-n 20 http://web/"), 2)
	if n := s.logged("became leader"); n != 1 {
		t.Errorf("%d leaders were elected", n)
	}
	s.repairWay()
}

// TestLongDistance has a round trip of 200 ms, and clients that cross it while their replicas are replaced.
func TestLongDistance(t *testing.T) {
	long(t)
	s := farLab(t, "farther", 100*time.Millisecond)
	s.whoami("api", 1, "--update-order start-first --network app -p 8080:80 --update-monitor 200ms --constraint node.labels.zone==home")
	st := &timeline{site: s}
	stop := s.startLoad(ipvsRoute{name: "port", client: s.outsideNetns(), url: "http://" + s.addrOf("node1") + ":8080/"}, "-rate", "20", "-timeout", "10s")
	for i, end := 0, time.Now().Add(time.Minute); time.Now().Before(end); i++ {
		st.run(fmt.Sprintf("shoal svc update --env-add V=%d api", i))
		s.ok("node3", "shoal svc logs api")
		s.ok("node3", "shoal exec cloud -- true")
	}
	st.lostNothing("the port", stop(), 1)
	if leaders, suspects := s.logged("became leader"), s.logged("state=suspect"); leaders != 1 || suspects > 0 {
		t.Errorf("%d leaders were elected, and %d times a node was suspect", leaders, suspects)
	}
	for range 2 {
		s.repairWay()
	}
}

// TestFarSingleWriter: the default lease on a far worker outlasts a repair that cuts the leader off, and a leader's death.
func TestFarSingleWriter(t *testing.T) {
	long(t)
	s := own(t, "farlease", lab.Options{Unencrypted: true, Nodes: 4, Sites: []lab.Site{
		{Name: "cloud", Nodes: []string{"node2", "node3"}, NAT: lab.NATOpen, Range: netip.MustParsePrefix("240.85.1.0/24")},
		{Name: "home", Nodes: []string{"node1", "node4"}, NAT: lab.NATOpen, Range: netip.MustParsePrefix("240.85.2.0/24"),
			Delay: 100 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 1},
	}})
	s.whoami("web", 1, "--single-writer --constraint node.name==node4")
	before := s.ok("node1", "shoal svc ps -q web")
	s.repairWay()
	time.Sleep(spec.DefaultWriterLease)
	leader := "node1"
	for line := range strings.Lines(s.ok("node1", "shoal node ls")) {
		if f := strings.Fields(line); slices.Contains(f, "leader") {
			leader = f[1]
		}
	}
	if err := s.Kill(s.Context(), leader); err != nil {
		t.Fatal(err)
	}
	time.Sleep(spec.DefaultWriterLease + 2*time.Second)
	other := "node1"
	if leader == other {
		other = "node2"
	}
	if now := s.ok(other, "shoal svc ps -q web"); now != before {
		t.Errorf("the replica was %s, and is %s", before, now)
	}
}
