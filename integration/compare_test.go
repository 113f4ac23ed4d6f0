package integration

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/safchain/ethtool"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/fastpath/tc"
)

// TestFastPathChangesOnlySpeed gives two labs the same generated traffic and settings of their hosts.
// One has the fast path and one hasn't, and users must see the same in both. SHOAL_TEST_SEEDS=7 or 2-20
// selects other traffic.
func TestFastPathChangesOnlySpeed(t *testing.T) {
	if inVM {
		long(t)
	}
	needFastPath(t)
	t.Parallel()
	compareFastPath(t, "tw", "auto")
}

// TestOlderFastPathsChangeOnlySpeed does the same with the parts that Linux 6.1 and 6.12 have.
func TestOlderFastPathsChangeOnlySpeed(t *testing.T) {
	long(t)
	if err := tc.Probe(); err != nil {
		t.Skipf("the kernel has no fast path: %v", err)
	}
	for _, version := range []string{"6.1", "6.12"} {
		t.Run(version, func(t *testing.T) { compareFastPath(t, "to", version) })
	}
}

// compareFastPath compares a value of --fast-path with off, in labs whose names have a prefix.
func compareFastPath(t *testing.T, prefix, path string) {
	seeds := cmp.Or(os.Getenv("SHOAL_TEST_SEEDS"), "1")
	from, to, _ := strings.Cut(seeds, "-")
	first, ferr := strconv.ParseUint(from, 10, 32)
	last, lerr := strconv.ParseUint(cmp.Or(to, from), 10, 32)
	if ferr != nil || lerr != nil || last < first {
		t.Fatalf("SHOAL_TEST_SEEDS=%s: use a number, or a range like 2-20", seeds)
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := twins{T: t, seed: seed, on: newTwin(t, prefix, path), off: newTwin(t, prefix, "off")}
			p.inUse()
			p.compareSockets()
			p.compareDatagrams()
			p.compareStreams()
			p.compareBusy()
			p.compareConntrack()
			p.compareRules()
			p.inUse()
			p.compareHosts()
		})
	}
}

// twins are the two labs.
type twins struct {
	*testing.T
	seed    uint64
	on, off *twin
}

// sights are what a user sees, by the name of what was done.
type sights map[string]string

// compare does the same in both labs at once, with the same random numbers. do must not call Fatal.
func (p twins) compare(what string, do func(w *twin, rng *rand.Rand, see sights) error) {
	p.Helper()
	on, off := sights{}, sights{}
	var both sync.WaitGroup
	for w, see := range map[*twin]sights{p.on: on, p.off: off} {
		both.Go(func() {
			var key [32]byte
			copy(key[:], fmt.Sprint(p.seed, what))
			if err := onOneCPU(func() error { return do(w, rand.New(rand.NewChaCha8(key)), see) }); err != nil {
				p.Errorf("%s with --fast-path %s: %v", what, w.path, err)
			}
		})
	}
	both.Wait()
	for _, name := range slices.Sorted(maps.Keys(off)) {
		if got, ok := on[name]; ok && got != off[name] {
			p.Errorf("%s: %s:\nwith the fast path: %s\nwithout:            %s", what, name, got, off[name])
		} else if testing.Verbose() && os.Getenv("SHOAL_TEST_SEEDS") != "" {
			p.Logf("%s: %s: %s", what, name, got)
		}
	}
}

// Ports of the servers that the test runs in the tasks' namespaces.
const (
	twinPort      = 7000
	twinPublished = 7080
)

// twin is a lab with a client and a server on node1, and a service's only replica on node2.
type twin struct {
	site
	path      string
	encrypted bool
	hosts     [2]string // namespaces
	networks  [2]string
	routes    []twinRoute
	names     *strings.Replacer // of addresses, which differ between the labs
	listeners map[string]*net.TCPListener
}

// twinRoute is a way from a client's namespace to a server's.
type twinRoute struct {
	name           string
	client, server string
	to             netip.AddrPort
}

// Indexes of twin.routes. The part 'network' takes the packets of those before routeOutside.
const (
	routeFar = iota
	routeVIP
	routeNear
	routeOtherNode
	routeReplicaNode
	routeIPv6
	routeOutside
)

func newTwin(t *testing.T, prefix, path string) *twin {
	w := twinOf(own(t, prefix+path[:1], lab.Options{Unencrypted: true, Nodes: 2, AgentArgs: []string{"--fast-path=" + path}}), path)
	for _, n := range w.NodeList {
		w.deliverInBatches(n, w.outsideNetns())
	}
	for _, r := range w.routes {
		w.eventually(slow(30*time.Second), func() error { return w.greet(r) })
	}
	return w
}

// twinOf starts the tasks and servers of a twin in a lab.
func twinOf(s site, path string) *twin {
	w := &twin{site: s, path: path, listeners: map[string]*net.TCPListener{}}
	s.ok("node1", "shoal net create --subnet 10.83.0.0/24 --subnet fd83::/64 app")
	s.whoami("web", 1, fmt.Sprintf("--network app --constraint node.name==node2 -p %d:%d -p %[1]d:%d/udp", twinPublished, twinPort))
	s.ok("node1", "shoal run -d --name client --node node1 --network app -- sleep 1d")
	s.ok("node1", "shoal run -d --name near --node node1 --network app -- sleep 1d")

	netns := w.taskNetns
	var names []string
	at := func(name, addr string) netip.AddrPort {
		addr, _, _ = strings.Cut(addr, "/")
		a := netip.AddrPortFrom(netip.MustParseAddr(addr), twinPort)
		names = append(names, strings.TrimSuffix(a.String(), strconv.Itoa(twinPort)), name+":")
		return a
	}
	published := func(node int) netip.AddrPort { return netip.AddrPortFrom(s.NodeList[node].Addr, twinPublished) }
	client, web, outside := netns("node1", "client"), netns("node2", "web"), "shoal-"+s.Name+"-underlay"
	replica, vip := s.running("web")[0].Attachments[0].Addrs, s.ok("node1", "shoal svc ls --format {{.VirtualIP}}")
	for _, a := range s.task("client").Attachments[0].Addrs {
		at("client", a)
	}
	w.routes = []twinRoute{
		routeFar:         {"to another node", client, web, at("replica", replica[0])},
		routeVIP:         {"to the virtual IP", client, web, at("virtual IP", strings.Split(vip, ",")[0])},
		routeNear:        {"on one node", client, netns("node1", "near"), at("near", s.task("near").Attachments[0].Addrs[0])},
		routeOtherNode:   {"to a published port of another node", outside, web, published(0)},
		routeReplicaNode: {"to a published port of the replica's node", outside, web, published(1)},
		routeIPv6:        {"over IPv6", client, web, at("replica", replica[1])},
		routeOutside:     {"to the outside", client, outside, netip.AddrPortFrom(lab.Outside, twinPort)},
	}
	w.names = strings.NewReplacer(names...)
	for i, n := range s.NodeList {
		w.hosts[i], w.networks[i] = n.Netns, s.ovns(n.Name, "app")
	}
	for _, r := range w.routes {
		w.listen(r.server)
	}
	return w
}

func (w *twin) taskNetns(node, name string) string {
	all, err := nl.List("shoal-" + w.Name + "-" + node + "-task-" + name)
	if err != nil || len(all) != 1 {
		w.Fatalf("namespaces of task %s: %v %v", name, all, err)
	}
	return all[0]
}

// listen gives a namespace its listener.
func (w *twin) listen(netns string) {
	if w.listeners[netns] == nil {
		w.inside(netns, func() (err error) {
			w.listeners[netns], err = net.ListenTCP("tcp", &net.TCPAddr{Port: twinPort})
			return err
		})
		w.Cleanup(func() { _ = w.listeners[netns].Close() })
	}
}

func (w *twin) inside(netns string, do func() error) {
	w.Helper()
	if err := nl.Do(netns, do); err != nil {
		w.Fatal(err)
	}
}

// deliverInBatches has a node's veth behave like a card: packets come in their size on the wire, and
// wait for a poll. One CPU takes them all, as it takes a flow's queue.
func (w *twin) deliverInBatches(n lab.Node, underlay string) {
	offloads := func(dev string, features map[string]bool) func() error {
		return func() error {
			e, err := ethtool.NewEthtool()
			if err != nil {
				return err
			}
			defer e.Close()
			return e.Change(dev, features)
		}
	}
	w.inside(underlay, offloads(n.Name, map[string]bool{"tx-tcp-segmentation": false, "tx-tcp6-segmentation": false,
		"tx-tcp-ecn-segmentation": false, "tx-tcp-mangleid-segmentation": false}))
	w.inside(n.Netns, offloads("eth0", map[string]bool{"rx-gro": true}))
	w.shell(n.Netns, `cd /sys/class/net/eth0; echo 2 >napi_defer_hard_irqs; echo 100000 >gro_flush_timeout
		for q in queues/rx-*; do echo 1 >$q/rps_cpus; done`)
}

// inUse proves that one lab uses each part that the kernel has, and the other lab none.
func (p twins) inUse() {
	p.Helper()
	for _, w := range []*twin{p.on, p.off} {
		on := w == p.on
		sockets := strings.Contains(w.info("node1"), "are balanced in sockets")
		w.eventually(slow(30*time.Second), func() error {
			c, err := w.connect(w.routes[routeVIP], nil)
			if err != nil {
				return err
			}
			defer c.reset()
			const rounds = 200
			forwarded, tunneled := w.forwarded(), w.tunneled()
			for range rounds {
				if err := c.exchange([]byte("ping")); err != nil {
					return err
				}
			}
			forwarded, tunneled = w.forwarded()-forwarded, w.tunneled()-tunneled
			socket := w.shell(w.routes[routeVIP].client, "ss -Htn src "+c.client.LocalAddr().String())
			if forwarded < rounds != on || tunneled < rounds != w.bypasses() || strings.Contains(socket, w.routes[routeVIP].to.String()) == sockets {
				return fmt.Errorf("--fast-path %s: of %d messages the rules got %d packets and the VXLAN devices %d, and ss says %s", w.path, 2*rounds, forwarded, tunneled, socket)
			}
			return nil
		})
	}
}

// bypasses reports whether the lab should have the host bypass.
func (w *twin) bypasses() bool {
	lacks, _ := tc.LacksOf(w.path)
	return w.path != "off" && !lacks.Here().Bypass
}

func (w *twin) info(node string) string {
	w.Helper()
	return w.ok(node, "shoal info --format {{.FastPathReason}}")
}

// forwarded counts the IPv4 packets that passed the network's rules on both nodes.
func (w *twin) forwarded() (n int) {
	for _, ns := range w.networks {
		n += w.number(ns, `awk '/^Ip: [0-9]/ { print $7 }' /proc/net/snmp`)
	}
	return n
}

// tunneled counts the packets that the network's VXLAN device on node1 sent and received.
func (w *twin) tunneled() int {
	return w.number(w.networks[0], `cd /sys/class/net/vx/statistics; echo $(($(cat tx_packets) + $(cat rx_packets)))`)
}
