package integration

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// silentAddr is an address of the underlay for [site.silence].
const silentAddr = "172.30.0.251"

// outsideRule adds an nftables rule to a hook of the lab's underlay, for good.
func (s site) outsideRule(family, hook, rule string) {
	s.Helper()
	chain := family + " test " + hook
	if out, err := s.client("nft", fmt.Sprintf("add table %s test; add chain %s { type filter hook %s priority 1; }; add rule %s %s", family, chain, hook, chain, rule)); err != nil {
		s.Fatalf("%v: %s", err, out)
	}
}

// silence gives the underlay an address that drops every packet.
func (s site) silence(addr string) {
	s.Helper()
	_, err := s.client("ip", "addr", "add", addr+"/32", "dev", "br0")
	s.must(err)
	s.outsideRule("inet", "input", "ip daddr "+addr+" drop")
}

// nameServerOf connects to a task's name server over UDP, until the test ends.
func (s site) nameServerOf(task string) *mdns.Conn {
	s.Helper()
	names, err := nl.List("shoal-" + s.Name + "-" + s.task(task).NodeName + "-task-" + task + "-")
	if err != nil || len(names) != 1 {
		s.Fatalf("namespaces of task %s: %v: %v", task, names, err)
	}
	c, err := nl.Dial(s.Context(), names[0], "udp", netip.MustParseAddrPort("127.0.0.11:53"))
	s.must(err)
	s.Cleanup(func() { c.Close() })
	return &mdns.Conn{Conn: c}
}

func externalQuery(i int) *mdns.Msg {
	return new(mdns.Msg).SetQuestion(fmt.Sprintf("n%d.example.test.", i), mdns.TypeA)
}

// TestBurstBehindSilentResolvers: dnsperf asks for 3,000 names at once, which dnsmasq knows.
// All must be answered within a query's time, which takes a machine that isn't overloaded.
func TestBurstBehindSilentResolvers(t *testing.T) {
	long(t)
	const names, silentToo = 3000, "172.30.0.252"
	s := own(t, "burst", lab.Options{Nodes: 1})
	s.silence(silentAddr)
	s.silence(silentToo)
	good := exec.Command("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--no-resolv", "--no-hosts",
		"--bind-interfaces", "--listen-address="+outsideAddr, "--address=/test/192.0.2.1")
	s.must(nl.Do("shoal-"+s.Name+"-underlay", good.Start))
	t.Cleanup(func() {
		_ = good.Process.Kill()
		_ = good.Wait()
	})
	s.eventually(20*time.Second, func() error {
		_, err := s.client("dig", "+time=1", "+tries=1", "@"+outsideAddr, "up.test")
		return err
	})
	var queries strings.Builder
	for i := range names {
		fmt.Fprintln(&queries, externalQuery(i).Question[0].Name, "A")
	}
	for i, k := range []struct{ before, flags string }{
		{silentAddr, ""}, {silentAddr + " --dns " + silentToo, ""}, {silentAddr, "-m tcp -c 50"},
	} {
		s.ok("node1", "shoal run -d --name c%d --dns %s --dns %s -- sleep 1000", i, k.before, outsideAddr)
		r := s.in(queries.String(), "node1", words(fmt.Sprintf("shoal exec -i c%d dnsperf -s 127.0.0.11 -n 1 -t 10 -b 8192 -q %d %s", i, names, k.flags))...)
		if !strings.Contains(r.out, fmt.Sprintf("NOERROR %d (100.00%%)", names)) {
			t.Errorf("%+v: %s%s", k, r.out[max(0, len(r.out)-1000):], r.err)
		}
	}
}
