package nft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
)

// world is a network on two nodes, with tasks, and a client outside. The nodes' namespaces are
// joined by a veth pair in place of VXLAN.
type world struct {
	t      testing.TB
	prefix string
	ends   []end
	data   [2]*Dataplane
}

// end is something that connects and is connected to.
type end struct {
	name    string // of its namespace
	task    string
	service string // ID; "": none
	node    int
	addrs   [2]netip.Addr // IPv4, IPv6
	outside bool
}

const (
	tcpPorts = 2
	udpPort  = 53
)

var ports = [tcpPorts]uint16{80, 90}

// needKernel skips a test that can't have namespaces.
func needKernel(t *testing.T) {
	needtest.Root(t)
}

// newWorld creates the namespaces of tasks with the services of ids, on one node after the other.
func newWorld(t testing.TB, ids ...string) *world {
	w := &world{t: t, prefix: nltest.Prefix(t, "pol"), data: [2]*Dataplane{New(Config{}), New(Config{})}}
	var batch bytes.Buffer
	do := func(ns, format string, a ...any) {
		fmt.Fprintf(&batch, "netns exec %s ip %s\n", ns, fmt.Sprintf(format, a...))
	}
	for i := range 2 {
		nltest.Add(t, w.netns(i))
	}
	for i, id := range ids {
		e := end{name: fmt.Sprintf("%s-t%d", w.prefix, i), task: fmt.Sprintf("task%d", i), service: id, node: i % 2,
			addrs: [2]netip.Addr{netip.AddrFrom4([4]byte{10, 7, 0, byte(10 + i)}), netip.MustParseAddr(fmt.Sprintf("fd07::%x", 16+i))}}
		w.ends = append(w.ends, e)
	}
	w.ends = append(w.ends, end{name: w.prefix + "-out", outside: true, addrs: [2]netip.Addr{netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("2001:db8::9")}})
	for i, e := range w.ends {
		nltest.Add(t, e.name)
		dev := fmt.Sprintf("shp%d", i)
		if e.outside {
			dev = "out"
		}
		do(w.netns(e.node), "link add %s type veth peer name eth0 netns %s", dev, e.name)
		for _, a := range []string{"169.254.1.1/32", "fe80::1/64"} {
			do(w.netns(e.node), "addr add %s dev %s nodad", a, dev)
		}
		do(w.netns(e.node), "link set %s up", dev)
		do(e.name, "link set lo up")
		do(e.name, "link set eth0 up")
		for _, a := range e.addrs {
			do(e.name, "addr add %s dev eth0 nodad", netip.PrefixFrom(a, a.BitLen()))
			do(w.netns(e.node), "route add %s dev %s", a, dev)
			if other := w.netns(1 - e.node); a.Is4() {
				do(other, "route add %s via 169.254.64.%d dev vx onlink", a, 1+e.node)
			} else {
				do(other, "route add %s via fe80::%d dev vx", a, 101+e.node)
			}
		}
		do(e.name, "route add default via 169.254.1.1 dev eth0 onlink")
		do(e.name, "route add default via fe80::1 dev eth0")
	}
	var first bytes.Buffer
	for i := range 2 {
		if i == 0 {
			fmt.Fprintf(&first, "netns exec %s ip link add vx type veth peer name vx netns %s\n", w.netns(0), w.netns(1))
		}
		for _, c := range []string{fmt.Sprintf("addr add 169.254.64.%d/32 dev vx", i+1), fmt.Sprintf("addr add fe80::%d/64 dev vx nodad", 101+i), "link set vx up", "link set lo up"} {
			fmt.Fprintf(&first, "netns exec %s ip %s\n", w.netns(i), c)
		}
	}
	for line := range strings.Lines(first.String() + batch.String()) {
		if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", strings.TrimSpace(line), err, out)
		}
	}
	for i := range 2 {
		err := nl.Do(w.netns(i), func() error {
			// As overlay/vxlan and the load balancers set them. The last has ICMP errors sent
			// at any rate.
			for k, v := range map[string]string{"net.ipv4.ip_forward": "1", "net.ipv6.conf.all.forwarding": "1", "net.ipv4.icmp_ratemask": "6160"} {
				if err := nl.SetSysctl(k, v); err != nil {
					return err
				}
			}
			// The load balancer of nftables has connections tracked.
			return nft.Ruleset{Family: family, Name: "lb", Chains: []nft.Chain{nft.At(reserved.Entered, nft.Join(ctEstablished, nft.Accept))}}.Write()
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, e := range w.ends {
		w.serve(e)
	}
	return w
}

// network is the one that the tasks are on.
var network = spec.Network{ID: "netaaaaaaaaa", Name: "app", Driver: spec.DriverOverlay, VNI: spec.MinVNI,
	Subnets:  []netip.Prefix{netip.MustParsePrefix("10.7.0.0/24"), netip.MustParsePrefix("fd07::/64")},
	Gateways: []netip.Addr{netip.MustParseAddr("10.7.0.1"), netip.MustParseAddr("fd07::1")}}

func (w *world) instance(node int) string { return fmt.Sprintf("%s%d", w.prefix, node) }
func (w *world) netns(node int) string    { return spec.OverlayNetns(w.instance(node), network) }

// serve answers on all ports of an end until the test ends.
func (w *world) serve(e end) {
	for _, p := range ports {
		var l net.Listener
		if err := nl.Do(e.name, func() (err error) { l, err = net.Listen("tcp", fmt.Sprintf(":%d", p)); return err }); err != nil {
			w.t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go func() { _, _ = io.Copy(c, c); c.Close() }()
			}
		}()
		w.t.Cleanup(func() { l.Close(); <-done })
	}
	var c net.PacketConn
	if err := nl.Do(e.name, func() (err error) { c, err = net.ListenPacket("udp", fmt.Sprintf(":%d", udpPort)); return err }); err != nil {
		w.t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		b := make([]byte, 100)
		for {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			_, _ = c.WriteTo(b[:n], from)
		}
	}()
	w.t.Cleanup(func() { c.Close(); <-done })
}

// view is what a node knows. Each node knows its own tasks as sandboxes.
func (w *world) view(node int, n spec.Network, services []spec.Service) *spec.View {
	v := &spec.View{Self: fmt.Sprintf("node%d", node), Instance: w.instance(node), Complete: true, Networks: []spec.Network{n}, Services: services}
	for _, e := range w.ends {
		switch {
		case e.outside:
		case e.node == node:
			v.Sandboxes = append(v.Sandboxes, spec.Sandbox{Task: e.task, Service: e.service, Attachments: []spec.Attachment{{Network: n.ID, Addrs: e.addrs[:]}}})
		default:
			v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: e.task, Service: e.service, Network: n.ID, Addrs: e.addrs[:], Node: fmt.Sprintf("node%d", e.node)})
		}
	}
	v.Sort()
	return v
}

// apply brings a node's kernel to a View, and expects that nothing is left to do then.
func (w *world) apply(node int, v *spec.View) {
	w.t.Helper()
	want, target := policy.Desired(v), policy.Target{Dataplane: w.data[node]}
	for try := range 2 {
		have, err := target.Observe(context.Background(), want)
		if err != nil {
			w.t.Fatal(err)
		}
		ops, _ := target.Diff(want, have, time.Now())
		if try == 1 && len(ops) > 0 {
			w.t.Fatalf("node %d: after all was applied there is still to do: %v %v", node, ops, have.Networks[0].Fault)
		}
		for _, op := range ops {
			if err := target.Apply(context.Background(), op); err != nil {
				w.t.Fatalf("%s: %v", op, err)
			}
		}
	}
}

// connect tries to reach an end. ok is false if the connection was refused; everything else, and
// an answer that takes long, fails the test.
func (w *world) connect(from, to end, proto string, port uint16, v6 bool) (ok bool) {
	w.t.Helper()
	a := to.addrs[0]
	if v6 {
		a = to.addrs[1]
	}
	what := fmt.Sprintf("%s → %s %s port %d", from.name, to.name, proto, port)
	begun := time.Now()
	var c net.Conn
	err := nl.Do(from.name, func() (err error) {
		c, err = (&net.Dialer{Timeout: 10 * time.Second}).Dial(proto, netip.AddrPortFrom(a, port).String())
		return err
	})
	if err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err = c.Write([]byte("hello")); err == nil {
			b := make([]byte, 5)
			if _, err = io.ReadFull(c, b); err == nil {
				return true
			}
		}
	}
	var errno syscall.Errno
	if !errors.As(err, &errno) || errno == syscall.ETIMEDOUT {
		w.t.Errorf("%s: %v after %s: neither allowed nor refused at once", what, err, time.Since(begun))
	}
	return false
}

func seed(t testing.TB) *rand.Rand {
	return rand.New(rand.NewPCG(seedtest.Get(t, 20260731, "SHOAL_POLICY_SEED"), 1))
}
