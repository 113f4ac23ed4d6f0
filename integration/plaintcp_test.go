package integration

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/fastpath/tc"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// TestPlainTCP: busy connections leave the tunnel behind a strict firewall that checks sources, and return to it
// unharmed when their way is cut.
func TestPlainTCP(t *testing.T) {
	if inVM {
		long(t)
	}
	needFastPath(t)
	t.Parallel()
	w := newPlainLab(t, "pt")
	w.servesAll(routeFar, routeVIP, routeIPv6, routeOtherNode)
	w.endSpares()
	w.admitsNothing()
	for _, cut := range plainCuts[:3] {
		w.survives(cut)
	}
	w.tells()
}

// TestPlainTCPUnderFaults has the other cuts, paths that never work, and changes of agents and settings.
func TestPlainTCPUnderFaults(t *testing.T) {
	long(t)
	needFastPath(t)
	t.Parallel()
	w := newPlainLab(t, "pf")
	for _, cut := range plainCuts[3:] {
		w.survives(cut)
	}
	w.throughMiddleboxes()
	w.outlivesAgents()
	w.onOtherNetworks()
	w.servesProxy()
}

// TestPlainTCPKeepsLastData: the end of a connection overtakes none of its data, although the tunnel and plain TCP take
// different times.
func TestPlainTCPKeepsLastData(t *testing.T) {
	long(t)
	needFastPath(t)
	t.Parallel()
	w := newPlainLab(t, "pe")
	w.resetsWithoutData()
	lengthen := w.detour()
	w.keepsLastData(lengthen)
	w.keepsDataBeforeFIN(lengthen)
	w.keepsLastDataWhileLeaving(lengthen)
}

// TestPlainTCPOverIPv6: nodes that have only IPv6 carry both versions.
func TestPlainTCPOverIPv6(t *testing.T) {
	long(t)
	needFastPath(t)
	t.Parallel()
	w := plainLab{twin: twinOf(own(t, "p6", lab.Options{Unencrypted: true, Nodes: 2, IP: lab.IPv6}), "auto")}
	w.router = w.outsideNetns()
	w.shell(w.router, "nft 'table bridge site { "+plainCounters+" }'")
	w.counters = "bridge site"
	w.servesAll(routeFar, routeIPv6)
}

func needFastPath(t *testing.T) {
	if err := tc.Probe(); err != nil && !inVM { // a guest has it, once an agent has loaded conntrack
		t.Skipf("the kernel has no fast path: %v", err)
	}
}

// plainLab is a twin whose node2 is behind a router.
type plainLab struct {
	*twin
	router   string // namespace
	counters string // its table that has plainCounters
}

const plainCounters = `counter tunnel {}; counter plain {}; counter refused {};
	chain count { type filter hook forward priority 10; udp dport 4789 counter name tunnel; tcp dport 4789 counter name plain; tcp sport 4789 counter name plain; };`

func newPlainLab(t *testing.T, name string) plainLab {
	s := own(t, name, lab.Options{Unencrypted: true, Nodes: 2,
		Sites: []lab.Site{{Name: "far", Nodes: []string{"node2"}, NAT: lab.NATOpen}}})
	w := plainLab{twinOf(s, "auto"), s.Sites[0].Netns, "ip site"}
	w.shell(w.router, fmt.Sprintf(`nft 'table ip site { %s
		chain strict { ct state invalid tcp flags & rst == 0 counter name refused; ct state invalid drop; };
		chain sources { type filter hook forward priority -5;
			ip saddr != { %s, %s, %s } counter name refused drop; tcp dport 4789 jump strict; tcp sport 4789 jump strict; }; }'
		sysctl -q net.netfilter.nf_conntrack_tcp_loose=0 net.netfilter.nf_conntrack_tcp_be_liberal=0`,
		plainCounters, s.NodeList[0].Addr, s.NodeList[1].Addr, lab.Outside))
	return w
}

// counted returns the bytes of one of the router's counters.
func (w plainLab) counted(name string) int {
	w.Helper()
	return w.number(w.router, "nft list counter "+w.counters+" "+name+` | awk '$1 == "packets" { print $4 }'`)
}

// load is a connection with a stream in one direction, or in both.
type plainLoad struct {
	twinConn
	streams []*packets.Stream
}

// Directions of a load.
const (
	upward = 1 << iota
	downward
)

func (w plainLab) start(r twinRoute, directions int) *plainLoad {
	w.Helper()
	l := &plainLoad{}
	w.eventually(slow(30*time.Second), func() (err error) { l.twinConn, err = w.connect(r, nil); return err })
	w.Cleanup(l.reset)
	w.must(l.client.SetDeadline(time.Time{}))
	w.must(l.server.SetDeadline(time.Time{}))
	if directions&upward != 0 {
		l.streams = append(l.streams, packets.StartStream(l.client, l.server))
	}
	if directions&downward != 0 {
		l.streams = append(l.streams, packets.StartStream(l.server, l.client))
	}
	return l
}

// progress fails the test if a stream has. It returns the bytes of the slower one, and the longest pause.
func (w plainLab) progress(what string, l *plainLoad) (least int, longest time.Duration) {
	w.Helper()
	for i, s := range l.streams {
		bytes, pause, err := s.Progress()
		if err != nil {
			w.Fatalf("%s: %v", what, err)
		} else if i == 0 || bytes < least {
			least = bytes
		}
		longest = max(longest, pause)
	}
	return least, longest
}

// pause stops the streams, and checks that all has arrived.
func (w plainLab) pause(what string, l *plainLoad) {
	w.Helper()
	for _, s := range l.streams {
		if err := s.Stop(slow(20 * time.Second)); err != nil {
			w.Fatalf("%s: %v", what, err)
		}
	}
}

// finish is pause, and waits until no outer connection is in use. It then ends the spare ones.
func (w plainLab) finish(what string, l *plainLoad) {
	w.Helper()
	w.pause(what, l)
	l.reset()
	w.eventually(slow(20*time.Second), func() error {
		if n := w.metric("node1", "shoal_plain_tcp_connections") + w.metric("node2", "shoal_plain_tcp_connections"); n > 0 {
			return fmt.Errorf("%s: %v ends of outer connections are left", what, n)
		}
		return nil
	})
	w.endSpares()
}

// endSpares ends all outer connections, so that the next busy connection has to open its own.
func (w plainLab) endSpares() {
	w.Helper()
	w.ok("node1", "shoal cluster update --plain-tcp=false")
	for _, host := range w.hosts {
		w.eventually(slow(10*time.Second), func() error { return w.noOuter(host) })
	}
	w.ok("node1", "shoal cluster update --plain-tcp")
}

func (w plainLab) noOuter(host string) error {
	if left := w.shell(host, "ss -Htn 'sport = 4789 or dport = 4789'"); left != "" {
		return fmt.Errorf("these outer connections are left: %s", left)
	}
	return nil
}

// await waits until 2 MB of a load pass the router nearly all by one way: plain or tunnel. It returns the longest pause.
func (w plainLab) await(what string, l *plainLoad, way string, limit time.Duration) (longest time.Duration) {
	w.Helper()
	other := map[string]string{"plain": "tunnel", "tunnel": "plain"}[way]
	for start := time.Now(); ; {
		begun, by, beside := time.Since(start), w.counted(way), w.counted(other)
		from, pause := w.progress(what, l)
		for now := from; now < from+2<<20 && time.Since(start) < limit+slow(10*time.Second); time.Sleep(10 * time.Millisecond) {
			longest = max(longest, pause)
			now, pause = w.progress(what, l)
		}
		by, beside = w.counted(way)-by, w.counted(other)-beside
		if by > 1<<20 && beside < by/10 {
			return max(longest, pause)
		} else if begun > limit {
			w.Fatalf("%s: after %s, %d bytes take the way %q, and %d the other", what, begun, by, way, beside)
		}
	}
}

// soon is the longest that a connection may need to leave the tunnel, also after some failures.
func soon() time.Duration { return slow(40 * time.Second) }

func (w plainLab) servesAll(routes ...int) {
	for i, route := range routes {
		for _, directions := range [][]int{{upward, downward, upward | downward}, {downward}}[min(i, 1)] {
			what := fmt.Sprintf("%s, directions %d", w.routes[route].name, directions)
			l := w.start(w.routes[route], directions)
			w.await(what, l, "plain", soon())
			w.pause(what, l)
			l.reset()
		}
	}
	if n := w.counted("refused"); n > 0 {
		w.Errorf("the firewall has refused %d bytes", n)
	}
}

// A plainCut is something that happens to an outer connection while it carries data.
type plainCut struct {
	name  string
	at    string // a node; "": the router
	rules string // for a chain that the packets pass; PORT is that of the outer connection's client
	shell string
}

var plainCuts = []plainCut{
	{name: "a closed port", rules: "tcp dport 4789 drop; tcp sport 4789 drop"},
	{name: "one connection's acknowledgements are dropped", rules: "tcp dport PORT drop"},
	{name: "the host's firewall closes the port", at: "node2", rules: "tcp dport 4789 drop"},
	{name: "one connection's data is dropped", rules: "tcp sport PORT drop"},
	{name: "a narrow link", rules: "tcp dport 4789 ip length > 1300 drop"},
	{name: "resets", rules: "tcp dport 4789 reject with tcp reset"},
	{name: "heavy loss", rules: "tcp dport 4789 numgen random mod 2 0 drop"},
	{name: "the firewall forgets its connections", rules: "tcp dport 4789 ct state new drop", shell: "conntrack -D -p tcp --dport 4789"},
	{name: "the host limits the rate of VXLAN", at: "node2", rules: "udp dport 4789 limit rate 2000 mbytes/second accept"},
}

// obstruct adds a cut's rules, and returns what removes them.
func (w plainLab) obstruct(c plainCut) (undo func()) {
	netns, hook := w.router, "forward"
	if c.at != "" {
		netns, hook = w.hosts[1], "input"
	}
	if strings.Contains(c.rules, "PORT") {
		port := w.shell(w.hosts[1], `nft list ruleset netdev | sed -n 's/.* \. \([0-9]*\) \. 4789\b.*/\1/p'`)
		c.rules = strings.ReplaceAll(c.rules, "PORT", port)
	}
	w.shell(netns, fmt.Sprintf("nft 'table ip cut { chain cut { type filter hook %s priority -20; %s; }; }'; %s", hook, c.rules, c.shell))
	return func() { w.shell(netns, "nft delete table ip cut") }
}

// survives: traffic returns to the tunnel within two seconds, and leaves it again when the cut is over.
func (w plainLab) survives(c plainCut) {
	w.finish(c.name, &plainLoad{twinConn: w.start(w.routes[routeFar], 0).twinConn})
	l := w.start(w.routes[routeFar], upward)
	w.await(c.name, l, "plain", soon())
	undo := w.obstruct(c)
	start := time.Now()
	pause := w.await(c.name, l, "tunnel", slow(2*time.Second))
	if w.Logf("%s: in the tunnel after %s, with a pause of %s", c.name, time.Since(start), pause); pause > slow(2*time.Second) {
		w.Errorf("%s: the stream has paused for %s", c.name, pause)
	}
	undo()
	w.await(c.name+", undone", l, "plain", soon())
	w.finish(c.name, l)
}

// throughMiddleboxes: a pair uses only a path that it has proved.
func (w plainLab) throughMiddleboxes() {
	const nat = "table ip cut { chain cut { type nat hook postrouting priority 90; tcp dport 4789 masquerade to :20000-30000 fully-random; }; }"
	w.shell(w.router, "nft '"+nat+"'")
	l := w.start(w.routes[routeFar], upward|downward)
	w.await("a NAT", l, "plain", soon())
	w.finish("a NAT", l)
	w.shell(w.router, "nft delete table ip cut")

	for _, c := range []struct{ rules, reason string }{
		{"tcp flags syn tcp dport 4789 tcp option maxseg size set 1200", "narrow"},
		{"tcp dport 4789 ip length > 1300 drop", "dropped"},
		{"tcp dport 4789 tcp window 0xfffd tcp option timestamp tsval set 1", "dropped"},
	} {
		failures := func() float64 { return w.metric("node1", `shoal_plain_tcp_failures_total{reason="`+c.reason+`"}`) }
		undo, before, sent := w.obstruct(plainCut{rules: c.rules}), failures(), w.metric("node1", "shoal_plain_tcp_bytes_total")
		l := w.start(w.routes[routeFar], upward)
		w.eventually(soon(), func() error {
			if failures() == before {
				return fmt.Errorf("%s: no failure for the reason %s", c.rules, c.reason)
			}
			return nil
		})
		if n := w.metric("node1", "shoal_plain_tcp_bytes_total") - sent; n > 0 {
			w.Errorf("%s: %v bytes have left the tunnel", c.rules, n)
		}
		undo()
		w.await(c.rules+", undone", l, "plain", soon())
		w.finish(c.rules, l)
	}
}

// outlivesAgents: a connection goes on while agents end, and while the cluster's setting changes.
func (w plainLab) outlivesAgents() {
	l := w.start(w.routes[routeVIP], upward|downward)
	setting := func(on bool) func() {
		return func() { w.ok("node1", "shoal cluster update --plain-tcp=%t", on) }
	}
	for _, step := range []struct {
		name     string
		do, undo func()
	}{
		{"kill -9 at the server", func() { w.must(w.KillAgent("node2")) }, func() { w.startAgent("node2") }},
		{"kill -9 at the client", func() { w.must(w.KillAgent("node1")) }, func() { w.startAgent("node1") }},
		{"an agent ends", func() { w.endAgent("node2", slow(20*time.Second)) }, func() { w.startAgent("node2") }},
		{"switched off", setting(false), setting(true)},
	} {
		w.await("before "+step.name, l, "plain", soon())
		step.do()
		if pause := w.await(step.name, l, "tunnel", slow(2*time.Second)); pause > slow(2*time.Second) {
			w.Errorf("%s: the stream has paused for %s", step.name, pause)
		}
		w.eventually(slow(10*time.Second), func() error {
			node := map[bool]int{true: 0, false: 1}[strings.HasSuffix(step.name, "client")]
			left := w.shell(w.hosts[node], "ip -o link; nft list tables; ss -Hltn") + w.shell(w.networks[node], "ip -o link")
			if strings.Contains(left, "plain") || strings.Contains(left, ":4789") {
				return fmt.Errorf("%s: this is left: %s", step.name, left)
			}
			return nil
		})
		step.undo()
	}
	for _, damage := range [][2]string{{w.hosts[0], "ip link del shplain"}, {w.networks[1], "ip link set plain down"}, {w.hosts[1], "nft flush ruleset"}} {
		w.await("before "+damage[1], l, "plain", soon())
		w.shell(damage[0], damage[1])
	}
	w.await("at last", l, "plain", soon())
	w.finish("at last", l)
}

// between makes a network with a task on each node, and returns the way between them.
func (w plainLab) between(network, networkFlags, serverFlags string) twinRoute {
	w.ok("node1", "shoal net create %s %s", networkFlags, network)
	w.ok("node1", "shoal svc create -q --name %s-client --network %[1]s --constraint node.name==node1 -- sleep 1d", network)
	w.whoami(network+"-server", 1, "--network "+network+" --constraint node.name==node2 "+serverFlags)
	addr, _, _ := strings.Cut(w.running(network + "-server")[0].Attachments[0].Addrs[0], "/")
	r := twinRoute{network, w.taskNetns("node1", network+"-client"), w.taskNetns("node2", network+"-server"), netip.AddrPortFrom(netip.MustParseAddr(addr), twinPort)}
	w.listen(r.server)
	return r
}

// onOtherNetworks: internal networks have it, a withdrawn rule ends its connection, and encryption takes one back.
func (w plainLab) onOtherNetworks() {
	l := w.start(w.between("inner", "--internal", "--allow-from inner-client"), upward)
	w.await("an internal network with rules", l, "plain", soon())
	w.ok("node1", "shoal svc update -q --allow-from-rm inner-client --allow-from-add web inner-server")
	w.eventually(slow(5*time.Second), func() error {
		if _, _, err := l.streams[0].Progress(); err == nil {
			return fmt.Errorf("the connection goes on after its rule was withdrawn")
		}
		return nil
	})
	l.reset()

	l = w.start(w.between("secret", "", ""), upward|downward)
	w.await("a network that will be encrypted", l, "plain", soon())
	w.ok("node1", "shoal net update --opt encrypted secret")
	from, _ := w.progress("encrypted", l)
	plain := w.counted("plain")
	w.eventually(slow(30*time.Second), func() error {
		if now, _ := w.progress("encrypted", l); now < from+8<<20 {
			return fmt.Errorf("only %d bytes have arrived since the network is encrypted", now-from)
		}
		return nil
	})
	if n := w.counted("plain") - plain; n > 10_000 {
		w.Errorf("an encrypted network has sent %d bytes as plain TCP", n)
	}
	w.finish("encrypted", l)
}

// servesProxy: a download by a route leaves the tunnel between the proxy and its replica.
func (w plainLab) servesProxy() {
	r := w.between("routed", "", fmt.Sprintf("--route http://big.test:%d", twinPort))
	origin := &http.Server{Handler: http.HandlerFunc(func(to http.ResponseWriter, _ *http.Request) {
		for block, err := make([]byte, 1<<16), error(nil); err == nil; time.Sleep(time.Millisecond) {
			_, err = to.Write(block)
		}
	})}
	go func() { _ = origin.Serve(w.listeners[r.server]) }()
	defer origin.Close()
	w.eventually(soon(), func() (err error) {
		var c net.Conn
		if err := nl.Do(w.outsideNetns(), func() error { c, err = net.Dial("tcp", w.addrOf("node1")+":80"); return err }); err != nil {
			return err
		}
		defer c.Close()
		w.must(c.SetDeadline(time.Now().Add(slow(10 * time.Second))))
		before := w.counted("plain")
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: big.test\r\nConnection: close\r\n\r\n")
		if _, err := io.CopyN(io.Discard, c, 16<<20); err != nil {
			return fmt.Errorf("download by the proxy: %w", err)
		} else if n := w.counted("plain") - before; n < 8<<20 {
			return fmt.Errorf("%d bytes of the proxy's download have left the tunnel", n)
		}
		return nil
	})
}

// tells: info, trace and doctor know whether the port is open, and a closed one is no problem.
func (w plainLab) tells() {
	const trace = "shoal trace client web:%d"
	l := w.start(w.routes[routeFar], upward)
	w.await("before info", l, "plain", soon())
	w.eventually(soon(), func() error { // info shows the kernel as the last pass has read it, before that pass's changes
		return contains(w.ok("node1", "shoal info"), "on (port 4789/tcp; 1 connection now)")
	})
	w.wantIn("trace", w.ok("node1", trace, twinPort), "a busy connection leaves VXLAN", "1 connection with node2 now")
	w.wantIn("doctor", w.ok("node1", "shoal doctor"), "busy connections to node2 have used port 4789/tcp")
	defer w.obstruct(plainCuts[0])()
	w.eventually(soon(), func() error {
		return contains(w.ok("node1", "shoal info"), "VXLAN to node2: the port doesn't answer")
	})
	w.wantIn("trace", w.ok("node1", trace, twinPort), "stays in VXLAN, because the port doesn't answer")
	said := w.ok("node1", "shoal doctor")
	if strings.Count(said, "4789/tcp") != 1 || !strings.Contains(strings.Join(strings.Fields(said), " "), "ok plain TCP busy connections to node2 stay in VXLAN") {
		w.Errorf("doctor says: %s", said)
	}
	w.finish("with the port closed", l)
}
