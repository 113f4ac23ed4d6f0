package integration

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// narrowLab has a machine behind a router whose route to it has an MTU of 1,300. The links have the usual MTU, so TCP
// learns of that route only by ICMP.
type narrowLab struct {
	*twin
	hop, far string // namespaces
}

const hopAddr, farAddr = "198.51.100.2", "198.51.100.6"

// TestNarrowHop: each "fragmentation needed" of a router outside reaches the task that it concerns.
func TestNarrowHop(t *testing.T) {
	long(t)
	t.Parallel()
	w := newNarrowLab(t)
	var ways []twinRoute
	for _, route := range []int{routeOtherNode, routeReplicaNode} {
		r := w.routes[route]
		ways = append(ways, twinRoute{r.name, w.far, r.server, r.to})
	}
	ways = append(ways, twinRoute{"to the outside", w.routes[routeOutside].client, w.far, netip.AddrPortFrom(netip.MustParseAddr(farAddr), twinPort)})

	// Routers often have private addresses. The network has these two itself.
	for _, from := range []string{hopAddr, "10.83.0.1", w.routes[routeVIP].to.Addr().String()} {
		w.shell(w.hop, fmt.Sprintf("ip addr replace %s/32 dev up0; ip route replace default via 198.51.100.1 src %[1]s", from))
		for _, r := range ways {
			w.echoes("a router at "+from, r, func(twinConn) func() { return func() {} })
		}
	}
	w.shell(w.hop, "ip route replace default via 198.51.100.1 src "+hopAddr)
	for _, r := range ways {
		w.echoes("the way narrows under a busy connection", r, func(c twinConn) func() {
			w.shell(w.hop, "ip route del "+farAddr)
			w.must(c.exchange(make([]byte, 5<<20)))
			w.narrow()
			return func() {}
		})
		w.echoes("the first errors are lost", r, func(twinConn) func() {
			w.shell(w.hop, "nft add rule ip hop lose icmp type destination-unreachable counter name lost drop")
			before := w.errors("lost")
			return func() {
				w.eventually(slow(20*time.Second), func() error { return atLeast(w.errors("lost")-before, 3) })
				w.shell(w.hop, "nft flush chain ip hop lose")
			}
		})
	}
}

func atLeast(n, want int) error {
	if n < want {
		return fmt.Errorf("%d errors, want %d", n, want)
	}
	return nil
}

func newNarrowLab(t *testing.T) narrowLab {
	prefix := nltest.Prefix(t, "nh")
	s := own(t, "nh", lab.Options{Unencrypted: true, Nodes: 2, Cards: lab.CardsCloud})
	w := narrowLab{twinOf(s, "auto"), prefix + "hop", prefix + "far"}
	nltest.Add(t, w.hop)
	nltest.Add(t, w.far)
	const router = "sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0"
	w.shell(w.outsideNetns(), fmt.Sprintf(`%s; ip link add hop up type veth peer up0 netns %s
		ip addr add 198.51.100.1/30 dev hop; ip route add 198.51.100.4/30 via %s`, router, w.hop, hopAddr))
	w.shell(w.hop, fmt.Sprintf(`%s; ip link set up0 up; ip addr add %s/30 dev up0; ip route add default via 198.51.100.1
		ip link add far up type veth peer eth0 netns %s; ip addr add 198.51.100.5/30 dev far
		nft 'table ip hop { counter sent {}; counter lost {}; chain lose { type filter hook output priority 0; };
			chain count { type filter hook postrouting priority 0; icmp type destination-unreachable counter name sent; }; }'`,
		router, hopAddr, w.far))
	w.shell(w.far, "ip link set eth0 up; ip addr add "+farAddr+"/30 dev eth0; ip route add default via 198.51.100.5")
	for _, host := range w.hosts {
		w.shell(host, "ip route add 198.51.100.0/24 via "+outsideAddr)
	}
	w.narrow()
	w.listen(w.far)
	return w
}

func (w narrowLab) narrow() { w.shell(w.hop, "ip route add "+farAddr+" dev far mtu lock 1300") }

// errors returns the packets of one of the router's counters.
func (w narrowLab) errors(counter string) int {
	return w.number(w.hop, "nft list counter ip hop "+counter+` | awk '$1 == "packets" { print $2 }'`)
}

// echoes has a new connection carry 10 MB each way at once. It calls prepare before, and its result meanwhile.
func (w narrowLab) echoes(what string, r twinRoute, prepare func(twinConn) (meanwhile func())) {
	w.Helper()
	const size = 10_000_000
	task := r.server
	if task == w.far {
		task = r.client
	}
	heard := func() int {
		return w.number(task, `awk '/^Icmp: [0-9]/ { print $5 }' /proc/net/snmp`) // InDestUnreachs
	}
	w.shell(task, "ip route flush cache")
	var c twinConn
	w.eventually(slow(30*time.Second), func() (err error) { c, err = w.connect(r, nil); return err })
	defer c.reset()
	sentBefore, heardBefore := w.errors("sent"), heard()
	meanwhile := prepare(c)
	deadline := time.Now().Add(slow(30 * time.Second))
	w.must(errors.Join(c.client.SetDeadline(deadline), c.server.SetDeadline(deadline)))
	results := make(chan error, 2)
	go func() { _, err := c.client.Write(make([]byte, size)); results <- err }()
	go func() { _, err := io.CopyN(c.server, c.server, size); results <- err }()
	meanwhile()
	_, err := io.CopyN(io.Discard, c.client, size)
	if err = errors.Join(err, <-results, <-results); err != nil {
		w.Errorf("%s, %s: %s", what, r.name, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	if sent, got := w.errors("sent")-sentBefore, heard()-heardBefore; sent == 0 || got != sent {
		w.Errorf("%s, %s: the task has got %d of the router's %d errors", what, r.name, got, sent)
	}
}
