package integration

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// fault is one way to break a cluster, and what has to name it. The texts are regular expressions.
type fault struct {
	name          string
	breaks, mends []string // commands, each after the name of its node, or after "switch"
	from, to      string   // a task or node, and where it connects to
	works         bool     // the connection, all the same

	cause               string   // in trace, doctor, the page and svc ps
	trace, doctor, page string   // in place of cause; "-": the cluster is as it was set up, so they find nothing
	doctorOn            []string // empty: all nodes
	service             string   // whose svc ps has the cause
	network             string   // the fault in the row of network app
}

// brokenLab is a cluster with a client on node1, a server on node2, and the page.
type brokenLab struct {
	site
	page *pageData
}

const (
	whoamiOn2 = "node1 shoal svc create -d -q --constraint node.name==node2 "
	wall      = "nft 'add table inet fw; add chain inet fw c { type filter hook %s; }; add rule inet fw c %s'"
	noWall    = "nft delete table inet fw"
	between   = "switch nft 'add table bridge fw; add chain bridge fw c { type filter hook forward priority 0; }; add rule bridge fw c %s drop'"
)

func newBrokenLab(t *testing.T, name string) brokenLab {
	t.Parallel()
	s := own(t, name, lab.Options{Unencrypted: true, Nodes: 3, Managers: 1})
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create back")
	s.ok("node1", "shoal net create --subnet 10.75.0.0/24 --subnet fd75::/64 both")
	s.ok("node1", "shoal run -d --name cli --node node1 --network app --network both -- sleep 1d")
	s.whoami("srv", 1, "--network app --constraint node.name==node2 -p 8080:80 -p 8080:9000/udp")
	return brokenLab{s, s.openPage()}
}

func (b brokenLab) run(commands ...string) {
	b.Helper()
	for _, c := range commands {
		c = strings.NewReplacer("WHOAMI", bin+"/whoami", "LISTEN", "python3 "+repo+"/integration/testdata/listen.py").Replace(c)
		if node, line, _ := strings.Cut(c, " "); node == "switch" {
			b.switchRun(words(line)...)
		} else {
			b.ok(node, "%s", line)
		}
	}
}

// connects tries a real connection, which has to get the answer of a server in the cluster.
func (b brokenLab) connects(from, to string) bool {
	b.Helper()
	url, udp := strings.CutSuffix(strings.NewReplacer("node1", b.addrOf("node1"), "node2", b.addrOf("node2")).Replace(to), "/udp")
	if url = "http://" + url; udp {
		url = "udp" + strings.TrimPrefix(url, "http")
	}
	node, args := from, []string{bin + "/load", "-n", "1", "-timeout", slow(time.Second).String(), url}
	if !strings.HasPrefix(from, "node") {
		node, args = "node1", append([]string{"shoal", "exec", from}, args...)
	}
	l := b.parseLoad(b.on(node, args...).out)
	return l.OK == 1 && l.Hosts[""] == 0
}

// complaints returns doctor's lines that aren't "ok".
func (b brokenLab) complaints(node string) string {
	return regexp.MustCompile(`(?m)^ok .*\n`).ReplaceAllString(b.on(node, "shoal", "doctor").out, "")
}

func names(who, text, want string) error {
	if want == "-" && text != "" || want != "-" && !regexp.MustCompile(want).MatchString(text) {
		return fmt.Errorf("%s: want %s:\n%s", who, want, text)
	}
	return nil
}

// agree waits until a real connection, trace, doctor and the page say the same of a fault.
func (b brokenLab) agree(f fault) {
	b.Helper()
	check := func(fn func() error) {
		b.Helper()
		b.eventually(slow(45*time.Second), func() error {
			if err := fn(); err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
			return nil
		})
	}
	b.Log(f.name)
	check(func() error { return names("the page", b.page.problems(), cmp.Or(f.page, f.cause)) })
	check(func() error { return names("the network's row", b.page.fault("app"), cmp.Or(f.network, "-")) })
	if f.doctorOn == nil {
		f.doctorOn = nodes
	}
	for _, n := range f.doctorOn {
		check(func() error { return names("doctor on "+n, b.complaints(n), cmp.Or(f.doctor, f.cause)) })
	}
	if f.service != "" {
		check(func() error {
			r := b.on("node1", "shoal", "svc", "ps", "--no-trunc", f.service)
			return names("svc ps", r.out+r.err, f.cause)
		})
	}
	check(func() error {
		r, works := b.on("node1", "shoal", "trace", f.from, f.to), b.connects(f.from, f.to)
		reaches, shown := b.page.trace(f.from, f.to)
		if works != f.works || (r.code == 0) != works || reaches != works {
			return fmt.Errorf("the connection works: %t, want %t; the page's trace reaches: %t; trace exits with %d:\n%s", works, f.works, reaches, r.code, r.out+r.err)
		}
		result, _, _ := strings.Cut(r.out, "\n\n")
		result = evidenceLabel.ReplaceAllString(result, "")
		return errors.Join(names("trace", result, cmp.Or(f.trace, f.cause)), names("the page's trace", shown, cmp.Or(f.trace, f.cause)))
	})
}

// evidenceLabel ends the first line of a trace.
var evidenceLabel = regexp.MustCompile(`(?m) \[(seen|partly seen|computed only).*\]$`)

// healthy is the cluster without a fault.
var healthy = fault{name: "no fault", from: "cli", to: "srv:80", works: true, cause: "-", trace: `^reaches srv.1 at node2\s*$`}

// inTurn makes and mends one fault after the other.
func (b brokenLab) inTurn(faults ...fault) {
	b.Helper()
	for _, f := range faults {
		b.run(f.breaks...)
		b.agree(f)
		b.run(f.mends...)
		b.agree(healthy)
	}
}

// blockedPath drops VXLAN between the nodes, as a cloud's security group does.
func blockedPath(name, match string) fault {
	return fault{name: name, breaks: []string{fmt.Sprintf(between, match+" udp dport 4789")}, mends: []string{"switch nft delete table bridge fw"},
		from: "cli", to: "srv:80", cause: `node[12] .*node[12] .*4789/udp|4789/udp.* node1 .*node2`, network: "Blocked between node1 and node2"}
}

// TestCauses checks the faults of programs, all at once beside programs that have none, and a blocked path.
func TestCauses(t *testing.T) {
	b := newBrokenLab(t, "itcause")
	loopback := `listens only on 127\.0\.0\.1:80\W+make it listen on 0\.0\.0\.0`
	wrongPort := "port 8092 leads to 8000, but the program listens on 80"
	faults := []fault{
		{name: "loopback", breaks: []string{whoamiOn2 + "--name lo --network app -p 8091:80 -- WHOAMI -http 127.0.0.1:80 -tcp= -udp="},
			from: "cli", to: "lo:80", service: "lo", cause: loopback},
		{name: "loopback, published", from: "node1", to: "node2:8091", cause: loopback},
		{name: "loopback of IPv6, not published", breaks: []string{whoamiOn2 + "--name lo6 --network both -- WHOAMI -http [::1]:80 -tcp= -udp="},
			from: "cli", to: "lo6:80", service: "lo6", cause: `listens only on \[::1\]:80\W+make it listen on 0\.0\.0\.0 and ::`},
		{name: "loopback beside an open port, no service", breaks: []string{"node1 shoal run -d --name one --node node2 --network app -p 8096:81 -- WHOAMI -http 127.0.0.1:81"},
			from: "node1", to: "node2:8096", cause: `one.* listens only on 127\.0\.0\.1:81`},
		{name: "wrong port", from: "node1", to: "node2:8092", service: "wrongport", cause: wrongPort + `\W+publish 8092:80 instead`},
		{name: "wrong protocol", breaks: []string{whoamiOn2 + "--name proto --network app -p 8093:80/udp -- WHOAMI -tcp= -udp="},
			from: "node1", to: "node2:8093/udp", service: "proto", cause: "port 8093/udp leads to 80/udp, but the program listens on 80/tcp"},
		{name: "a published port at ::1", from: "node1", to: "[::1]:8080", cause: ".", trace: `can't forward connections to ::1\W+connect to 127\.0\.0\.1`, doctorOn: []string{}},
		{name: "only IPv4", breaks: []string{whoamiOn2 + "--name four --network both -- LISTEN 0.0.0.0:80"},
			from: "cli", to: "four:80", works: true, service: "four", cause: `listens only on IPv4 \(0\.0\.0\.0:80\)`},
		{name: "only IPv6", breaks: []string{whoamiOn2 + "--name six --network both -- LISTEN :::80"},
			from: "cli", to: "six:80", works: true, service: "six", cause: `listens only on IPv6 \(\[::\]:80\)`},
		{name: "one network's address", breaks: []string{whoamiOn2 + "--name half --network back --network app -- LISTEN eth0:80"},
			from: "cli", to: "half:80", service: "half", cause: `listens only on 10\.56\.2\.\d+:80, so connections to 10\.56\.1\.\d+ are refused`},
	}
	// These come first, so that they are older than the others when those are found.
	b.run(whoamiOn2+"--name worker --network app -- sleep 1d",
		whoamiOn2+"--name admin --network app -p 8094:80 -- WHOAMI -tcp 127.0.0.1:9000 -udp=",
		whoamiOn2+"--name range --network app -p 8100:80 -p 8200-8210:8200-8210 -- WHOAMI")
	for _, f := range faults {
		b.run(f.breaks...)
	}
	r := b.on("node1", words("shoal svc create --name wrongport --network app -p 8092:8000 -- "+bin+"/whoami -tcp= -udp=")...)
	if err := names("svc create", r.err, "warning: wrongport: .*"+wrongPort); err != nil || r.code != 0 {
		t.Errorf("exit status %d: %v", r.code, err)
	}
	for _, f := range faults {
		b.agree(f)
	}
	b.run("node1 shoal svc update --force wrongport") // it waits for a finding, beside an old task without one
	if r := b.on("node1", "shoal", "svc", "update", "--publish-rm", "8000", "--publish-add", "8092:80", "wrongport"); strings.Contains(r.err, "warning") || r.code != 0 {
		t.Errorf("the right port: %+v", r)
	}
	b.run("node1 shoal svc rm lo lo6 proto four six half", "node1 shoal rm -f one")
	b.agree(healthy)

	blocked := blockedPath("VXLAN is blocked on the way there", "ip saddr 172.30.0.1 ip daddr 172.30.0.2")
	b.run(blocked.breaks...)
	if r := b.on("node1", "shoal", "trace", "cli", "srv:80"); r.code != 1 {
		t.Errorf("trace doesn't notice the blocked path at once: %s", r.out)
	}
	b.agree(blocked)
}

// TestCausesInTurn breaks nodes and the network between them, and has programs fail slowly.
func TestCausesInTurn(t *testing.T) {
	long(t)
	b := newBrokenLab(t, "itcauses")
	b.agree(healthy)
	firewall := func(name, node, hook, rule, from, to, cause string) fault {
		return fault{name: name, breaks: []string{node + " " + fmt.Sprintf(wall, hook, rule)}, mends: []string{node + " " + noWall},
			from: from, to: to, cause: cause, doctorOn: []string{node}}
	}
	replies := firewall("a node drops the replies", "node1", "input priority 0", "udp dport 4789 drop", "cli", "srv:80", "nft (delete|insert) rule inet fw c")
	replies.network = "Blocked between node1 and node2"
	// Bits 312 to 319 have the inner protocol. The regular echoes are short, and those of a trace are long.
	lossy := blockedPath("some packets are lost", "ip saddr 172.30.0.1 ip daddr 172.30.0.2 ip length < 300 @th,312,8 1")
	lossy.works, lossy.trace = true, "warning: .* loses packets"
	service := func(name, flags string) []string { return []string{whoamiOn2 + "--name " + name + " " + flags} }
	remove := func(name string) []string { return []string{"node1 shoal svc rm " + name} }
	manager := []string{"node1"}
	b.inTurn(
		blockedPath("VXLAN is blocked on the way back", "ip saddr 172.30.0.2 ip daddr 172.30.0.1"),
		blockedPath("VXLAN is blocked both ways", "ip saddr { 172.30.0.1, 172.30.0.2 } ip daddr { 172.30.0.1, 172.30.0.2 }"),
		replies,
		lossy,
		fault{name: "a small MTU", breaks: []string{fmt.Sprintf(between, "udp dport 4789 ip length > 1300")}, mends: []string{"switch nft delete table bridge fw"},
			from: "cli", to: "srv:80", works: true, cause: "longer than 1300 bytes", doctorOn: manager, network: "Long packets are lost between"},
		firewall("a forward chain drops", "node2", "forward priority 0; policy drop", "counter", "node1", "node2:8080", "inet fw"),
		firewall("a firewall closes a published port", "node2", "prerouting priority -300", "tcp dport 8080 drop", "node1", "node2:8080", "firewall drops TCP 8080"),
		firewall("the same for UDP, after NAT", "node2", "forward priority 0", "udp dport 9000 reject", "node1", "node2:8080/udp", "firewall rejects UDP 9000"),
		firewall("a firewall drops the answers", "node2", "forward priority 0", "oif eth0 drop", "node1", "node2:8080", "firewall drops the answers from TCP 80"),
		firewall("a chain at the device closes it", "node2", "ingress device eth0 priority 0", "tcp dport 8080 drop", "node1", "node2:8080", "firewall drops TCP 8080"),
		fault{name: "another NAT takes the port", from: "node1", to: "node2:8080", doctorOn: []string{"node2"}, cause: `takes TCP 8080 before Shoal does, and sends it to 172\.30\.0\.2:81`,
			breaks: []string{"node2 nft 'add table inet fw; add chain inet fw c { type nat hook prerouting priority -150; tcp dport 8080 dnat ip to 172.30.0.2:81; }'"}, mends: []string{"node2 " + noWall}},
		fault{name: "the port is kept from conntrack", from: "node1", to: "node2:8080", doctorOn: []string{"node2"}, cause: "takes TCP 8080 before Shoal does, and keeps it from conntrack",
			breaks: []string{"node2 iptables-nft -t raw -A PREROUTING -p tcp --dport 8080 -j CT --notrack"}, mends: []string{"node2 iptables-nft -t raw -F"}},
		fault{name: "a routing rule stops the answers", from: "node1", to: "node2:8080", doctorOn: []string{"node2"}, cause: "no route for the answers",
			breaks: []string{"node2 ip rule add pref 5 from 10.0.0.0/8 prohibit"}, mends: []string{"node2 ip rule del pref 5"}},
		fault{name: "a firewall admits only some clients", from: "node3", to: "node2:8080", cause: "-", trace: "firewall drops TCP 8080",
			breaks: []string{"node2 " + fmt.Sprintf(wall, "prerouting priority -300", "ip saddr 172.30.0.1 accept; add rule inet fw c tcp dport 8080 drop")}, mends: []string{"node2 " + noWall}},
		fault{name: "a program of the host has the port", from: "node1", to: "node2:8097", service: "held", cause: `port 8097/tcp is held by \S+ \(pid`,
			breaks: append([]string{"node1 shoal run -d --name holder --node node2 --network host -- python3 -m http.server 8097",
				"node2 timeout 60 bash -c 'until (: </dev/tcp/127.0.0.1/8097) 2>/dev/null; do sleep 0.1; done'"}, service("held", "-d --network app -p 8097:80 -- WHOAMI")...),
			mends: append(remove("held"), "node1 shoal rm -f holder")},
		fault{name: "nothing listens", breaks: service("mute", "--network app -p 8098:80 -- sleep 1d"), mends: remove("mute"),
			from: "node1", to: "node2:8098", service: "mute", cause: "port 8098 leads to 80, but the program listens on no port"},
		fault{name: "loopback, in mode local", breaks: service("near", "--network app -p published=8099,target=80,mode=local -- WHOAMI -http 127.0.0.1:80 -tcp= -udp="), mends: remove("near"),
			from: "node1", to: "node2:8099", service: "near", cause: `listens only on 127\.0\.0\.1:80`},
		fault{name: "mode host, at another node", breaks: service("far", "--network app -p published=8099,target=80,mode=host -- WHOAMI"), mends: remove("far"),
			from: "node3", to: "node1:8099", cause: "-", trace: "far publishes port 8099 in mode host, and it has no replica there"},
		fault{name: "all replicas are unhealthy", breaks: service("ill", "--network app --replicas 2 --health-cmd 'echo no database; exit 3' --health-interval 1s -- WHOAMI"), mends: remove("ill"),
			from: "cli", to: "ill:80", service: "ill", cause: "exit status 3: no database", doctorOn: manager},
		fault{name: "a rule refuses", breaks: service("guarded", "--network app --allow-from srv -- WHOAMI"), mends: remove("guarded"),
			from: "cli", to: "guarded:80", cause: "-", trace: `accepts connections only from service=srv \(--allow-from\)`},
		fault{name: "different networks", breaks: []string{"node1 shoal run -d --name apart --node node2 --network back --ip 10.56.2.50 -- WHOAMI"}, mends: []string{"node1 shoal rm -f apart"},
			from: "cli", to: "10.56.2.50:80", cause: "-", trace: "address of apart, on a network that the source isn't on"},
	)

	if err := b.Kill(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	b.agree(fault{name: "a node is down", from: "cli", to: "srv:80", cause: "node2 (is|went) down", doctor: "no response from node2", doctorOn: []string{"node1", "node3"}})
}
