package integration

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestEvidenceInSetUps repeats TestEvidence with the other ways between nodes.
func TestEvidenceInSetUps(t *testing.T) {
	long(t)
	for name, options := range map[string]lab.Options{
		"encrypted": {},
		"mesh":      {Mesh: true},
		"slow":      {Unencrypted: true, AgentArgs: []string{"--fast-path", "off"}},
	} {
		t.Run(name, func(t *testing.T) {
			options.Nodes = 2
			newFourWays(own(t, "itseen"+name[:1], options)).seesPackets()
		})
	}
}

// warnsOf waits until doctor warns of a way, while its client goes on trying.
func (f *fourWays) warnsOf(w userWay, pattern string) {
	f.Helper()
	defer f.repeat(500*time.Millisecond, func() { _ = f.get(w) })() // it fails
	f.eventually(slow(60*time.Second), func() error {
		if said := strings.Join(f.warnings(), "\n"); !regexp.MustCompile(pattern).MatchString(said) {
			time.Sleep(time.Second)
			return fmt.Errorf("doctor: want %s:\n%s", pattern, said)
		}
		return nil
	})
	if n := f.metric("node1", "shoal_failing_ways"); n == 0 {
		f.Error("doctor warns, and the metrics have no failing way")
	}
	f.matches("node1", `\d+ \(all\) `, "shoal flows")
}

// TestEvidenceWithoutEBPF: a node still sends first packets, reads conntrack, and says what it can't see.
func TestEvidenceWithoutEBPF(t *testing.T) {
	long(t)
	t.Setenv("SHOAL_BIN", bin)
	f := newFourWays(own(t, "itblind", lab.Options{Nodes: 2, Binary: repo + "/integration/testdata/nobpf/shoal"}))
	f.matches("node1", `(?s)^reaches web.1 at node2 \[seen\].*note: node1 can't see where a packet is dropped.*may not load eBPF`, "shoal trace client web:80")
	f.traces(f.ways[1], 1, "can't wait for a connection: node. can't see", "--live")
	f.sh("node1 ip neigh replace $OUT lladdr 02:00:00:00:00:77 dev eth0")
	f.traces(f.ways[3], 1, `^lost: the first packet from node1 gets no answer \[seen\]`)
	f.warnsOf(f.ways[1], `from `+f.out+` to web at port 8080/tcp .* lost at or after node1: the answer to the first packet`)
	f.traces(f.ways[1], 1, "^lost at or after node1: the answer")
}

// TestEvidenceUnderFlood: a flood of dropped packets neither grows the agent, nor hides a fault, nor causes a warning.
func TestEvidenceUnderFlood(t *testing.T) {
	long(t)
	f := newFourWays(own(t, "itflooded", lab.Options{Nodes: 2, Cards: lab.CardsVeth}))
	f.sh("node1 nft 'add table ip y; add chain ip y c { type filter hook prerouting priority -300; }; add rule ip y c ip saddr 198.18.0.0/15 drop'")
	var raw *net.IPConn
	f.must(nl.Do(f.spaces["out"], func() (err error) {
		raw, err = net.DialIP("ip4:255", nil, &net.IPAddr{IP: net.ParseIP(f.addrOf("node1"))})
		return err
	}))
	defer raw.Close()
	before, sent := f.metric("node1", "process_resident_memory_bytes"), 0
	stop := f.repeat(10*time.Millisecond, func() {
		for range 500 { // SYNs to port 8080 from ever new clients
			sent++
			a, b, c := byte(sent>>16), byte(sent>>8), byte(sent)
			_, _ = raw.Write([]byte{0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0, 198, 18, b, c, 172, 30, 0, 1,
				0x80, a, 0x1f, 0x90, 1, a, b, c, 0, 0, 0, 0, 0x50, 2, 4, 0, 0, 0, 0, 0}) // a lost one doesn't matter
		}
	})
	defer stop()
	f.traces(f.ways[0], 0, `^reaches web.1 at node2 \[seen\]`)
	f.sh(dropLongData)
	f.warnsOf(f.ways[3], `^all connections from client to `+f.out+` at port 80/tcp .* dropped at node1: the client's data[^\n]*$`)
	stop()
	grown := f.metric("node1", "process_resident_memory_bytes") - before
	t.Logf("%d packets were dropped, and the agent has grown by %.1f MB", sent, grown/1e6)
	if before == 0 || grown > 30e6 {
		t.Error("want less than 30 MB")
	}
}

// TestNoWarningOfNoise: scans, bans, updates and network policy cause no warning. SHOAL_NOISE=10m runs it for longer.
func TestNoWarningOfNoise(t *testing.T) {
	long(t)
	needtest.Programs(t, "nmap")
	lasts, err := time.ParseDuration(cmp.Or(os.Getenv("SHOAL_NOISE"), "75s"))
	if err != nil {
		t.Fatal(err)
	}
	for _, nodes := range []string{"quiet", "busy"} {
		t.Run(nodes, func(t *testing.T) {
			t.Parallel()
			f := newFourWays(own(t, "itnoise"+nodes[:1], lab.Options{Unencrypted: true, Nodes: 2, Cards: lab.CardsCloud}))
			if nodes == "busy" {
				f.keepBusy()
			}
			f.ignoresNoise(lasts)
		})
	}
}

func (f *fourWays) ignoresNoise(lasts time.Duration) {
	f.whoami("db", 2, "--network app --allow-from web:80")
	f.whoami("lonely", 1, "--network app -p 8081:80")
	f.ok("node1", "shoal run -d --name scanner --node node2 --network app -- sleep 1d")
	f.sh("out ip address add 172.30.0.101/24 dev eth0")
	for _, node := range []string{"node1", "node2"} {
		f.sh(node + " nft 'add table ip y; add chain ip y c { type filter hook prerouting priority -300; }; add rule ip y c ip saddr 172.30.0.101 drop'")
	}
	f.repeat(time.Second, func() { f.failing() })
	for _, at := range []string{"172.30.0.1:8080", "172.30.0.1:8081", "172.30.0.2:80"} {
		f.repeat(time.Second, func() { _ = f.get(userWay{from: "out", url: "http://" + at}, "--interface", "172.30.0.101") }) // it is banned
	}
	for _, kind := range []string{"-sS", "-sT"} {
		scan := []string{"nmap", kind, "-n", "-Pn", "--host-timeout", "10s", "-p", "20-100,443,8079-8082"}
		f.repeat(5*time.Second, func() { _, _ = f.client(append(scan, "172.30.0.1-2")...) }) // its result doesn't matter
		f.repeat(5*time.Second, func() {
			f.on("node1", append([]string{"ip", "netns", "exec", f.taskSpace("scanner")}, append(scan, "--send-ip", "10.56.1.1-12", f.out)...)...)
		})
	}
	f.repeat(time.Second, func() { f.on("node1", "shoal", "exec", "client", bin+"/load", "-n", "1", "http://db/") })
	f.repeat(10*time.Second, func() { f.on("node1", "shoal", "svc", "update", "--force", "web") })
	asked := 0
	for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(2 * time.Second) {
		asked++
		if said := f.warnings(); said != nil {
			f.Fatalf("doctor warns: %s", strings.Join(said, "\n"))
		}
	}
	failed := f.metric("node1", "shoal_connections_failed_total") + f.metric("node2", "shoal_connections_failed_total")
	f.Logf("doctor was asked %d times on each node, and the nodes have seen %.0f connections fail", asked, failed)
	f.matches("node1", `(?s)172\.30\.0\.101 +web .*dropped at node1.*scanner +web`, "shoal flows")
}
