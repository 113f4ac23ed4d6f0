package nft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// The lab's floating address, and a second one without IPv6.
var (
	public = spec.Address{ID: "addrpublic22", Name: "public", Announce: spec.AnnounceARP,
		Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.50"), netip.MustParseAddr("fd92::50")}}
	second = spec.Address{ID: "addrsecond22", Name: "second", Announce: spec.AnnounceARP,
		Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.51")}}
)

// floats is what the agents of a lab know of floating addresses.
type floats struct {
	addresses []spec.Address
	holder    *node // of all of them
	former    []*node
	dead      *node
	egress    map[int]string // of the replica on each node
}

// addTo adds the addresses to a node's View.
func (x floats) addTo(v *spec.View, n *node) {
	v.Addresses, v.Holders, v.Former = x.addresses, map[string]string{}, map[string][]string{}
	for _, a := range x.addresses {
		if x.holder != nil {
			v.Holders[a.ID] = x.holder.id
		}
		for _, f := range x.former {
			v.Former[a.ID] = append(v.Former[a.ID], f.id)
		}
		v.Services = append(v.Services, spec.Service{ID: "svc" + a.ID, Ingress: appID, Spec: spec.ServiceSpec{Egress: a.Name}})
	}
	for i := range v.Peers {
		if x.dead != nil && v.Peers[i].ID == x.dead.id {
			v.Peers[i].Liveness = spec.PeerDead
		}
	}
	for i := range v.Sandboxes {
		v.Sandboxes[i].Egress = x.egress[n.number]
	}
}

// has adds the floating addresses to a node, or deletes them.
func (n *node) has(verb string) {
	n.l.t.Helper()
	for _, a := range n.l.addresses {
		dev := map[string]string{spec.AnnounceARP: "u0", spec.AnnounceRoute: "lo"}[a.Announce]
		for _, ip := range a.Addrs {
			run(n.l.t, "ip -n %s addr %s %s dev %s %s", n.ns, verb, netip.PrefixFrom(ip, ip.BitLen()), dev,
				map[bool]string{true: "nodad preferred_lft 0"}[ip.Is6() && verb == "add"])
		}
	}
}

// announce has all machines send the floating addresses' packets to a node.
func (n *node) announce() {
	l := n.l
	mac := strings.Fields(run(l.t, "ip -n %s -br link show u0", n.ns))[2]
	for _, ns := range []string{l.client, l.nodes[0].ns, l.nodes[1].ns, l.nodes[2].ns} {
		for _, a := range l.addresses {
			for _, ip := range a.Addrs {
				run(l.t, "ip -n %s neigh replace %s lladdr %s dev u0", ns, ip, mac)
			}
		}
	}
}

// hold gives the addresses to a node. Their holder, if there is one, becomes a former holder.
func (l *lab) hold(n *node) {
	l.t.Helper()
	was := l.holder
	n.has("add")
	n.announce()
	if l.holder = n; was != nil {
		l.former = append([]*node{was}, l.former...)
	}
	l.apply()
	if was != nil {
		was.has("del")
	}
}

// kill cuts the holder off, and gives the addresses to another node.
func (l *lab) kill(next *node) {
	l.t.Helper()
	run(l.t, "ip -n %sbr link set p%d down", l.prefix, l.holder.number)
	l.dead, l.holder = l.holder, nil
	delete(l.state, l.dead.number)
	l.hold(next)
}

// clientOf returns the lab's client address of the same family as to.
func clientOf(to netip.Addr) netip.Addr {
	if to.Is6() {
		return client6
	}
	return client
}

func networksOf(to netip.Addr) []string {
	if to.Is6() {
		return []string{"tcp6", "udp6"}
	}
	return both
}

func mustOpen(t *testing.T, ns string, to netip.Addr, port int) *tcpConn {
	t.Helper()
	c, err := open(ns, 0, to.String(), port)
	if err != nil {
		t.Fatalf("connect to %s port %d: %v", to, port, err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// alive checks that connections carry data, in packets of the full size.
func alive(t *testing.T, when string, conns []*tcpConn) {
	t.Helper()
	for _, c := range conns {
		if err := c.echo(strings.Repeat("x", 20000)); err != nil {
			t.Fatalf("%s: connection to %s: %v", when, c.RemoteAddr(), err)
		}
	}
}

// ended checks that connections are reset, although their clients only wait.
func ended(t *testing.T, when string, conns []*tcpConn) {
	t.Helper()
	for _, c := range conns {
		_ = c.SetDeadline(time.Now().Add(soon))
		if _, err := c.r.ReadByte(); !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.ECONNABORTED) {
			t.Fatalf("%s: connection to %s is not reset: %v", when, c.RemoteAddr(), err)
		}
	}
}

// serveTransparent is a program of the host whose sockets outlast their address, as those of the proxy do.
func serveTransparent(t *testing.T, ns string, port int) {
	t.Helper()
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1) })
	}}
	lc.SetMultipathTCP(false)
	var ln net.Listener
	err := nl.Do(ns, func() (err error) {
		ln, err = lc.Listen(context.Background(), "tcp", fmt.Sprintf("[::]:%d", port))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			stop := context.AfterFunc(t.Context(), func() { c.Close() })
			go func() {
				defer c.Close()
				defer stop()
				fmt.Fprintf(c, "host %s\n", hostOf(c.RemoteAddr()))
				_, _ = io.Copy(c, c)
			}()
		}
	}()
}

func TestFloatingPorts(t *testing.T) {
	each(t, func(t *testing.T, l *lab) {
		const only = 22
		l.addresses = []spec.Address{public, second}
		l.ports = append(l.ports,
			spec.Port{Published: only, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress, Floating: public.Name},
			spec.Port{Published: only, Target: 80, Protocol: spec.TCP, Mode: spec.PortLocal, Floating: second.Name})
		holder, other := l.nodes[0], l.nodes[1]
		serve(t, holder.ns, only, "sshd")
		l.replicas(1, 2)
		l.hold(holder)
		replicas, own := []string{"1", "2"}, []string{"1"}
		for _, ip := range public.Addrs {
			to, from := ip.String(), clientOf(ip).String()
			for _, network := range networksOf(ip) {
				expect(t, l.client, network, to, published, replicas, from)
				expect(t, l.client, network, to, publishedHere, own, from)
				expect(t, l.client, network, to, publishedHost, own, from)
			}
			expect(t, l.client, tcpOf(to), to, only, replicas, from)
		}
		expect(t, l.client, "tcp4", second.Addrs[0].String(), only, own, client.String())
		expect(t, l.client, "tcp4", holder.addr.String(), only, []string{"sshd"}, client.String())
		refused(t, l.client, "tcp4", other.addr.String(), only)

		// Other nodes and their tasks reach the holder, and not their own replica.
		to := public.Addrs[0].String()
		expect(t, other.ns, "tcp4", to, publishedHere, own, other.addr.String())
		expect(t, other.taskNetns(), "tcp4", to, publishedHere, own, other.addr.String())
		expect(t, holder.taskNetns(), "tcp4", to, only, replicas, holder.addr.String())
		expect(t, holder.ns, "tcp4", to, only, replicas, to)

		// A task's datagrams reach the port when its own node takes the address.
		c, err := dial(other.taskNetns(), "udp4", 0, to, publishedHere)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, n := range []*node{holder, other} {
			if n != l.holder {
				l.hold(n)
			}
			if id, _, err := exchange(c, "hello"); err != nil || id != fmt.Sprint(n.number) {
				t.Fatalf("%s holds the address: answered by %q: %v", n, id, err)
			}
		}
		for _, ns := range []string{other.ns, other.ovns()} {
			run(t, "ip netns exec %s nft list ruleset", ns)
		}
	})
}

func TestHandover(t *testing.T) {
	each(t, func(t *testing.T, l *lab) {
		const proxy, partner = 443, 9000
		l.addresses, l.egress = []spec.Address{public}, map[int]string{1: public.Name, 3: public.Name}
		l.replicas(1, 3)
		l.hold(l.nodes[0])
		serve(t, l.client, partner, "partner")
		for _, n := range l.nodes {
			serveTransparent(t, n.ns, proxy)
		}
		connect := func() (conns []*tcpConn) {
			for _, ip := range public.Addrs {
				for _, port := range []int{published, published, proxy} {
					conns = append(conns, mustOpen(t, l.client, ip, port))
				}
				for _, n := range []*node{l.nodes[0], l.nodes[2]} {
					conns = append(conns, mustOpen(t, n.taskNetns(), clientOf(ip), partner))
				}
			}
			return conns
		}
		old := connect()
		l.hold(l.nodes[1])
		alive(t, "after a move", old)

		// Clients that haven't heard of the move yet.
		l.nodes[0].announce()
		for _, ip := range public.Addrs {
			old = append(old, mustOpen(t, l.client, ip, published), mustOpen(t, l.client, ip, proxy))
		}
		l.nodes[1].announce()
		old = append(old, connect()...)
		// A node may take the address before its View says so, also a former holder.
		for _, n := range []*node{l.nodes[0], l.nodes[2]} {
			n.has("add")
			n.announce()
			alive(t, "ahead of the View of "+n.String(), old)
			n.has("del")
		}
		l.hold(l.nodes[2])
		alive(t, "after two moves", old)

		current := connect()
		l.former = nil
		l.apply()
		ended(t, "after the former holders' time", old)
		alive(t, "at the holder", current)
	})
}

func TestHolderDies(t *testing.T) {
	// The witness is the second node.
	for _, next := range []int{1, 2} {
		t.Run(fmt.Sprint("next=", next+1), func(t *testing.T) {
			needKernel(t)
			const proxy, partner = 443, 9000
			l := newLab(t, "nft")
			l.addresses, l.egress = []spec.Address{public}, map[int]string{3: public.Name}
			l.replicas(1, 3)
			l.hold(l.nodes[0])
			serve(t, l.client, partner, "partner")
			serveTransparent(t, l.holder.ns, proxy)
			var conns []*tcpConn
			for _, ip := range public.Addrs {
				for _, port := range []int{published, published, proxy} {
					conns = append(conns, mustOpen(t, l.client, ip, port))
				}
				conns = append(conns, mustOpen(t, l.nodes[2].taskNetns(), clientOf(ip), partner))
			}
			alive(t, "at first", conns)
			l.kill(l.nodes[next])
			ended(t, "after the holder's death", conns)
			if out := run(t, "ip netns exec %s ss -Htn state established", l.nodes[2].taskNetns()); out != "" {
				t.Errorf("the replica still has connections:\n%s", out)
			}
			for _, ip := range public.Addrs {
				expect(t, l.client, tcpOf(ip.String()), ip.String(), published, []string{"3"}, clientOf(ip).String())
				expect(t, l.nodes[2].taskNetns(), tcpOf(ip.String()), clientOf(ip).String(), partner, []string{"partner"}, ip.String())
			}
		})
	}
}

// The witness remembers open connections only.
func TestWitnessForgets(t *testing.T) {
	needKernel(t)
	l := newLab(t, "nft")
	l.addresses = []spec.Address{public}
	l.replicas(1)
	l.hold(l.nodes[0])
	witness := l.nodes[1]
	await := func(want int) {
		t.Helper()
		for deadline := time.Now().Add(soon); ; time.Sleep(10 * time.Millisecond) {
			var es map[string]elem
			err := nl.Do(witness.ns, func() (err error) {
				es, err = fam(false).elems(witness.ingress.table, setWitnessed)
				return err
			})
			if err == nil && len(es) == want {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("the witness knows %d connections, want %d: %v", len(es), want, err)
			}
		}
	}
	conns := []*tcpConn{mustOpen(t, l.client, public.Addrs[0], published), mustOpen(t, l.client, public.Addrs[0], published)}
	await(2)
	conns[0].Close()
	await(1)
	_ = conns[1].Conn.(*net.TCPConn).SetLinger(0)
	conns[1].Close()
	await(0)
}

func TestEgress(t *testing.T) {
	each(t, func(t *testing.T, l *lab) {
		const partner = 9000
		answers := []string{"partner"}
		serve(t, l.client, partner, "partner")
		run(t, "ip -n %s route add default via %s", l.nodes[0].ns, client)
		l.addresses = []spec.Address{public, second}
		l.replicas(1, 2, 3)
		near, far, free := l.nodes[0].taskNetns(), l.nodes[1].taskNetns(), l.nodes[2].taskNetns()
		before := []*tcpConn{mustOpen(t, far, client, partner)}
		l.egress = map[int]string{1: public.Name, 2: public.Name}
		l.apply()
		ended(t, "with the node's address", before)
		for _, to := range []netip.Addr{client, client6} {
			for _, network := range networksOf(to) {
				refused(t, far, network, to.String(), partner) // no holder
			}
		}

		l.hold(l.nodes[0])
		for _, ip := range public.Addrs {
			to := clientOf(ip).String()
			for _, network := range networksOf(ip) {
				expect(t, near, network, to, partner, answers, ip.String())
				expect(t, far, network, to, partner, answers, ip.String())
				// The same tasks are servers, too.
				expect(t, l.client, network, ip.String(), published, []string{"1", "2", "3"}, to)
			}
			run(t, "ip netns exec %s ping -c 1 -w 10 %s", far, to)
			expect(t, far, tcpOf(to), ip.String(), publishedHere, []string{"1"}, ip.String())
		}
		for _, network := range both {
			expect(t, l.client, network, l.nodes[1].addr.String(), published, []string{"1", "2", "3"}, client.String())
		}
		for _, ns := range []string{near, far} {
			c, err := dial(ns, "udp4", 0, client.String(), partner)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, _, err = exchange(c, strings.Repeat("x", 1900)); err != nil {
				t.Fatalf("a fragmented datagram: %v", err)
			}
		}
		expect(t, free, "tcp4", client.String(), partner, answers, l.nodes[2].addr.String())
		expect(t, far, "tcp4", l.nodes[2].taskAddr().String(), 80, []string{"3"}, l.nodes[1].taskAddr().String())
		serve(t, l.nodes[2].ns, partner, "node")
		expect(t, far, "tcp4", l.nodes[2].addr.String(), partner, []string{"node"}, l.nodes[1].addr.String())

		// A new agent changes nothing.
		kept := []*tcpConn{mustOpen(t, near, client, partner), mustOpen(t, far, client, partner), mustOpen(t, far, l.nodes[2].addr, partner)}
		for _, n := range l.nodes {
			clear(n.ingress.settled)
		}
		l.apply()
		alive(t, "after a restart", kept)

		l.egress[2] = second.Name
		l.apply()
		ended(t, "with the address before", kept[1:2])
		expect(t, far, "tcp4", client.String(), partner, answers, second.Addrs[0].String())
		refused(t, far, "tcp6", client6.String(), partner)
		refused(t, far, "udp6", client6.String(), partner)

		l.egress = nil
		l.apply()
		ended(t, "without egress", kept[:1])
		expect(t, far, "tcp4", client.String(), partner, answers, l.nodes[1].addr.String())
	})
}

// With --announce route all nodes have the address, and a router may send the answers to any of them.
func TestEgressWithRoutes(t *testing.T) {
	needKernel(t)
	const partner = 9000
	l := newLab(t, "nft")
	routed := public
	routed.Announce = spec.AnnounceRoute
	l.addresses, l.egress = []spec.Address{routed}, map[int]string{3: public.Name}
	l.replicas(3)
	l.hold(l.nodes[0])
	serve(t, l.client, partner, "partner")
	for _, n := range l.nodes[1:] {
		n.has("add")
		n.announce()
		for _, ip := range public.Addrs {
			for _, network := range networksOf(ip) {
				expect(t, l.nodes[2].taskNetns(), network, clientOf(ip).String(), partner, []string{"partner"}, ip.String())
				expect(t, l.client, network, ip.String(), published, []string{"3"}, clientOf(ip).String())
			}
			run(t, "ip netns exec %s ping -c 1 -w 10 %s", l.nodes[2].taskNetns(), clientOf(ip))
		}
	}
}

// Each object is restored after somebody has changed it, and all of them go with the addresses.
func TestFloatingRepairs(t *testing.T) {
	needKernel(t)
	l := newLab(t, "nft")
	l.replicas(2)
	n := l.nodes[1]
	dump := func() (out string) {
		for _, line := range []string{"nft -s list ruleset", "ip rule", "ip -6 rule", "ip -4 route show table all", "ip -br -4 addr"} {
			out += run(t, "ip netns exec %s %s", n.ns, line) + run(t, "ip netns exec %s %s", n.ovns(), line)
		}
		return out
	}
	plain := dump()
	l.addresses, l.egress = []spec.Address{public}, map[int]string{2: public.Name}
	l.hold(l.nodes[0])
	host, inside := "ip netns exec "+n.ns+" ", "ip netns exec "+n.ovns()+" nft "
	table, dev := " ip "+n.ingress.table+" ", ingress.RelayDev
	for _, change := range []string{
		host + "ip link del " + dev, host + "ip link set " + dev + " down", host + "ip link set " + dev + " mtu 1300",
		host + "ip addr flush dev " + dev, host + "ip -6 route flush dev " + dev, host + "ip neigh flush nud all dev " + dev,
		host + "bridge fdb del 02:53:68:00:00:01 dev " + dev, host + "sysctl -w net.ipv4.conf." + dev + ".rp_filter=1",
		host + "ip rule del priority 990", host + "ip -6 route flush table 0x53690000",
		host + "nft flush map" + table + mapFirst, host + "nft flush map" + table + mapAliases,
		host + "nft add element" + table + setServed + " { 192.0.2.50 }", host + "nft flush chain" + table + chainCopy,
		inside + "flush set ip shoal-ingress " + setBound, inside + "flush map ip6 shoal-ingress " + mapVia,
		inside + "flush map ip shoal-ingress " + mapLinks, inside + "flush set ip shoal-ingress " + setExits,
		inside + "add element ip shoal-ingress " + setDirect + " { 192.0.2.100 }", inside + "delete table ip shoal-ingress",
	} {
		run(t, "%s", change)
		// Another Dataplane reads all at once, without waiting for the kernel's notice.
		fresh := New(Config{Instance: n.instance, HostNetns: n.ns})
		fresh.settled, fresh.reserved = n.ingress.settled, n.ingress.reserved
		target, want := ingress.Target{Dataplane: fresh}, ingress.Desired(n.view())
		if ops, _ := pass(t, target, want); ops == 0 {
			t.Errorf("not noticed: %s", change)
		}
		converge(t, target, want)
	}
	for _, state := range []string{"off", "on"} {
		v := n.view()
		v.Underlay.NoOffload = state == "off"
		converge(t, ingress.Target{Dataplane: n.ingress}, ingress.Desired(v))
		if out := run(t, "%sethtool -k %s", host, dev); !strings.Contains(out, "tx-checksumming: "+state) {
			t.Errorf("the relay's offloads should be %s:\n%s", state, out)
		}
	}
	serve(t, l.client, 9000, "partner")
	expect(t, n.taskNetns(), "tcp4", client.String(), 9000, []string{"partner"}, public.Addrs[0].String())

	l.floats = floats{}
	l.apply()
	if now := dump(); len(strings.Fields(now)) != len(strings.Fields(plain)) {
		t.Errorf("without addresses the node has\n%s\nand before it had\n%s", now, plain)
	}
	l.addresses = []spec.Address{public}
	l.apply()
	if err := n.ingress.Cleanup(); err != nil {
		t.Fatal(err)
	}
	if out := dump(); strings.Contains(out, "proto 85") || exec.Command("ip", "-n", n.ns, "link", "show", dev).Run() == nil {
		t.Errorf("left after Cleanup:\n%s", out)
	}
}
