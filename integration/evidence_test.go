package integration

import (
	"bufio"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// Rules that the computed way doesn't meet, because its packet is short and has no options.
const (
	dropLongData = "node1 nft 'add table inet x; add chain inet x c { type filter hook forward priority 0; }; add rule inet x c meta length > 1000 drop'"
	dropAtOut    = "out nft 'add table inet x; add chain inet x c { type filter hook input priority 0; }; add rule inet x c tcp dport 80 drop'"
	noRule       = " nft delete table inet x"
)

// traces waits until a way's trace has an exit status, and a first line that matches.
func (f *fourWays) traces(w userWay, status int, pattern string, flags ...string) {
	f.Helper()
	f.eventually(slow(15*time.Second), func() error {
		if line, code := f.trace(w, flags...); code != status || !regexp.MustCompile(pattern).MatchString(line) {
			return fmt.Errorf("trace %v %s %s: status %d and %q, want %d and %s", flags, w.source, w.destination, code, line, status, pattern)
		}
		return nil
	})
}

// live makes a way's request while 'trace --live' waits, and wants an exit status and an output that matches.
func (f *fourWays) live(w userWay, status int, pattern string) {
	f.Helper()
	cmd, netns, err := f.Command(f.Context(), "node1", bin+"/shoal", "trace", "--live", w.source, w.destination)
	f.must(err)
	var out strings.Builder
	cmd.Stdout = &out
	notes, err := cmd.StderrPipe()
	f.must(err)
	f.must(nl.Do(netns, cmd.Start))
	waiting, _ := bufio.NewReader(notes).ReadString('\n') // an early end shows below
	failure := f.get(w)
	_ = cmd.Wait() // its status counts
	if cmd.ProcessState.ExitCode() != status || (failure == nil) != (status == 0) || !regexp.MustCompile(pattern).MatchString(out.String()) {
		f.Errorf("%s: the request's error is %v, and trace --live has status %d, want %d and %s:\n%s%s",
			w.name, failure, cmd.ProcessState.ExitCode(), status, pattern, waiting, &out)
	}
}

// accepted returns the kernel's count of the connections that a namespace has accepted.
func (f *fourWays) accepted(space string) string {
	return f.sh(space + " awk '/^Tcp: [0-9]/ { print $7 }' /proc/net/snmp")
}

// seesPackets checks the three sources of evidence.
func (f *fourWays) seesPackets() {
	vip, port, route, out := f.ways[0], f.ways[1], f.ways[2], f.ways[3]
	inside := userWay{source: "client", destination: route.destination}
	before := f.accepted("web") + f.accepted("out")
	f.matches("node1", `(?s)^reaches web.1 at node2 \[seen\].*the first packet, as.*task client.*node2.*task web.1.*the answer, as.*task web.1.*node1.*task client`,
		"shoal trace -o wide client web:80")
	f.traces(out, 0, `^leaves node1 for .* \[seen\]$`)
	f.traces(inside, 0, `^reaches web.1 at node2 .* \[seen\]$`)
	f.traces(userWay{source: "client", destination: "web.1/icmp"}, 0, `\[seen\]$`)
	f.traces(userWay{source: "client", destination: "web:9000/udp"}, 0, `\[computed only\]$`)
	f.traces(userWay{source: "client", destination: "web:81"}, 1, `no program of task web.1 listens on TCP 81 \[seen\]$`)
	if after := f.accepted("web") + f.accepted("out"); after != before {
		f.Errorf("programs have seen connections of traces: %q before, and %q after", before, after)
	}
	f.traces(vip, 0, `\[seen\]$`, "--connect")
	if f.accepted("web")+f.accepted("out") == before {
		f.Error("the program has not seen the connection of --connect")
	}
	f.traces(inside, 0, `\[seen; the request gets 200 OK\]$`, "--connect")
	f.traces(userWay{source: "client", destination: "web:9000/udp"}, 0, `\[seen\]$`, "--connect")
	f.traces(port, 1, "can't send from", "--connect")
	f.live(port, 0, `(?s)^reaches web.1 at node2 \[seen\].*as the nodes saw it.*task web.1`)

	f.sh(dropAtOut)
	f.traces(out, 1, `^lost after node1: the first packet leaves by \w+ for `+f.out+`, and no answer comes back \[seen\]$`)
	f.sh("out" + noRule)

	f.sh(dropLongData)
	dropped := `dropped at node1: the client's data \(a long packet\) is dropped at \w+ of the host by a firewall rule`
	f.live(port, 1, "^"+dropped)
	f.traces(port, 1, "^"+dropped+`.*\(the last connection, \d+s ago\) \[seen\]$`)
	f.matches("node1", `(?m)^app +`+f.out+` +web +80/tcp +\d+ +`+dropped, "shoal flows")
	f.sh("node1" + noRule)
	f.awaitHealthy()
}

// TestEvidence: trace sends first packets, follows live connections, and knows those that have failed.
func TestEvidence(t *testing.T) {
	t.Parallel()
	f := newFourWays(own(t, "itseen", lab.Options{Unencrypted: true, Nodes: 2}))
	f.seesPackets()
	f.traces(f.ways[0], 1, "^no connection from client to web:80 has come within 1s", "--live", "--timeout", "1s")
	f.ok("node1", "shoal svc scale web=3")
	f.traces(f.ways[0], 0, `^reaches all 3 replicas of web: .* \[seen\]$`)
}
