package tc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// world is two nodes with one network: task a and another one, spy, on the first, b on the second.
// A virtual IP leads to b.
type world struct {
	*testing.T
	prefix  string
	fast    bool
	policed bool
	small   bool // talk sends no large packets
}

const (
	addrA, addrSpy, addrB, addrVIP = "10.77.0.2", "10.77.0.3", "10.77.0.4", "10.77.0.100"
)

func (w world) sh(line string, args ...any) string {
	w.Helper()
	line = strings.ReplaceAll(fmt.Sprintf(line, args...), "@", w.prefix)
	out, err := exec.Command("sh", "-ec", line).CombinedOutput()
	if err != nil {
		w.Fatalf("%s: %v: %s", line, err, out)
	}
	return string(out)
}

func build(t *testing.T, fast bool) world {
	_ = exec.Command("modprobe", "nf_conntrack").Run() // for an agent, the probe of its data path loads it
	needtest.Root(t)
	err := Probe()
	if errors.Is(err, os.ErrNotExist) {
		t.Skipf("no fast path here: %v", err)
	}
	needtest.Kernel(t, err)
	w := world{T: t, prefix: nltest.Prefix(t, "fast"), fast: fast}
	for _, ns := range []string{"host1", "host2", "net1", "net2", "a", "spy", "b"} {
		nltest.Add(t, w.prefix+ns)
	}
	nltest.Join(t, w.prefix+"host1", "u", w.prefix+"host2", "u")
	var far []string
	for n, tasks := range [][][2]string{{{"a", addrA}, {"spy", addrSpy}}, {{"b", addrB}}} {
		n++
		w.sh(`ip -n @host%[1]d addr add 192.168.77.%[1]d/24 dev u; ip -n @host%[1]d link set u up
			ip -n @host%[1]d link add vx type vxlan id 77 dstport 4789 local 192.168.77.%[1]d nolearning
			ip -n @host%[1]d link set vx netns @net%[1]d
			ip netns exec @net%[1]d sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0
			ip -n @net%[1]d link set vx address 02:00:00:00:00:0%[1]d mtu 1450 up; ip -n @net%[1]d link set lo up
			ip -n @net%[1]d neigh add 169.254.64.%[2]d lladdr 02:00:00:00:00:0%[2]d dev vx nud permanent
			bridge -n @net%[1]d fdb add 02:00:00:00:00:0%[2]d dev vx dst 192.168.77.%[2]d self permanent`, n, 3-n)
		for _, task := range tasks {
			w.sh(`ip -n @net%[1]d link add shp%[2]s type veth peer name eth0 netns @%[2]s
				ip -n @net%[1]d addr add 169.254.1.1/32 dev shp%[2]s; ip -n @net%[1]d link set shp%[2]s mtu 1450 up
				ip -n @%[2]s addr add %[3]s/32 dev eth0; ip -n @%[2]s link set eth0 mtu 1450 up; ip -n @%[2]s link set lo up
				ip -n @%[2]s route add 169.254.1.1 dev eth0; ip -n @%[2]s route add default via 169.254.1.1
				ip -n @net%[1]d route add %[3]s dev shp%[2]s`, n, task[0], task[1])
			far = append(far, fmt.Sprintf(`ip -n @net%d route add %s via 169.254.64.%d dev vx onlink`, 3-n, task[1], n))
		}
		w.sh(`ip -n @net%[1]d addr add %[2]s/32 dev lo
			ip netns exec @net%[1]d nft -f - <<-.
			table ip test {
				counter spoofed { }
				counter passed { }
				chain source { type filter hook prerouting priority -450; iifname "shpspy" ip saddr != %[3]s counter name spoofed drop; }
				chain vip { type nat hook prerouting priority dstnat; ip daddr %[2]s dnat to %[4]s; }
				chain forward { type filter hook forward priority 0; counter name passed; }
			}
			.`, n, addrVIP, addrSpy, addrB)
	}
	w.sh("%s", strings.Join(far, "\n"))
	w.reconcile(New(Config{}))
	if ops := w.diff(New(Config{})); len(ops) != 0 {
		t.Errorf("the next agent doesn't adopt what is there: %v", ops)
	}
	return w
}

func (w world) want() (s fastpath.State) {
	for _, n := range []string{"net1", "net2"} {
		s.Networks = append(s.Networks, fastpath.Network{Netns: w.prefix + n, Name: n, Fast: w.fast, Policed: w.policed})
	}
	return s
}

func (w world) diff(d *Dataplane) []reconcile.Op {
	w.Helper()
	have, err := d.Observe(context.Background(), w.want())
	if err != nil {
		w.Fatal(err)
	}
	return fastpath.Diff(w.want(), have)
}

func (w world) reconcile(d *Dataplane) {
	w.Helper()
	for _, op := range w.diff(d) {
		if err := d.Apply(context.Background(), op); err != nil {
			w.Fatal(err)
		}
	}
	if ops := w.diff(d); len(ops) != 0 {
		w.Fatalf("still to do: %v", ops)
	}
}

// filters lists those of all devices of a namespace.
func (w world) filters(ns string) string {
	w.Helper()
	return w.sh(`for d in $(ip netns exec @%[1]s ls /sys/class/net); do for side in ingress egress; do tc -n @%[1]s filter show dev $d $side; done; done`, ns)
}

// count returns the packets of a counter.
func (w world) count(net, name string) int {
	w.Helper()
	f := strings.Fields(w.sh(`ip netns exec @%s nft list counter ip test %s`, net, name))
	for i := range f {
		if f[i] == "packets" {
			n, err := strconv.Atoi(f[i+1])
			if err != nil {
				w.Fatal(err)
			}
			return n
		}
	}
	w.Fatalf("no packets in %v", f)
	return 0
}

// connect returns both ends of a TCP connection from a to b, by an address of b.
func (w world) connect(to string) (client, server *net.TCPConn) {
	w.Helper()
	var l net.Listener
	err := nl.Do(w.prefix+"b", func() (err error) { l, err = net.Listen("tcp4", addrB+":0"); return err })
	if err != nil {
		w.Fatal(err)
	}
	// The listener keeps its port from later calls: a second connection to one port may be a visit.
	w.Cleanup(func() { _ = l.Close() })
	client, server, err = w.dial(net.Dialer{Deadline: time.Now().Add(time.Minute)}, to, l.(*net.TCPListener))
	if err != nil {
		w.Fatalf("connect to %s: %v", to, err)
	}
	return client, server
}

// dial connects task a to l by an address. Both ends keep the dialer's deadline.
func (w world) dial(d net.Dialer, to string, l *net.TCPListener) (client, server *net.TCPConn, err error) {
	err = nl.Do(w.prefix+"a", func() error {
		c, err := d.Dial("tcp", net.JoinHostPort(to, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)))
		client, _ = c.(*net.TCPConn)
		return err
	})
	if err = errors.Join(err, l.SetDeadline(d.Deadline)); err != nil {
		return nil, nil, err
	}
	if server, err = l.AcceptTCP(); err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	w.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server, errors.Join(client.SetDeadline(d.Deadline), server.SetDeadline(d.Deadline))
}

// send sends random data from one end to the other, and checks that it arrives as it was.
func (w world) send(from, to net.Conn, size int) {
	w.Helper()
	data := make([]byte, size)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(data)
	errc := make(chan error, 1)
	go func() { _, err := from.Write(data); errc <- err }()
	got := make([]byte, size)
	if _, err := io.ReadFull(to, got); err != nil {
		w.Fatalf("%d bytes from %s: %v", size, from.LocalAddr(), err)
	}
	if err := <-errc; err != nil {
		w.Fatal(err)
	}
	if sha256.Sum256(got) != sha256.Sum256(data) {
		w.Fatal("other data arrives than was sent")
	}
}

// TestPaths: connections do the same with and without the program. With it, the rules see only
// few of their packets.
func TestPaths(t *testing.T) {
	for _, fast := range []bool{false, true} {
		t.Run(fmt.Sprintf("fast=%t", fast), func(t *testing.T) {
			w := build(t, fast)
			for _, to := range []string{addrB, addrVIP} {
				before := w.count("net1", "passed")
				client, server := w.connect(to)
				if a := netip.MustParseAddrPort(server.RemoteAddr().String()).Addr().String(); a != addrA {
					t.Errorf("by %s the server sees client %s, want %s", to, a, addrA)
				}
				w.send(client, server, 12<<20)
				w.send(server, client, 12<<20)
				if n := w.count("net1", "passed") - before; fast != (n < 100) {
					t.Errorf("by %s the rules saw %d packets of 24 MB", to, n)
				}
				// A half-closed connection still carries data the other way.
				if err := client.CloseWrite(); err != nil {
					t.Fatal(err)
				}
				if n, err := server.Read(make([]byte, 1)); n != 0 || err != io.EOF {
					t.Errorf("by %s the server doesn't see that the client has closed: %d, %v", to, n, err)
				}
				w.send(server, client, 1<<20)

				client, server = w.connect(to)
				w.send(client, server, 8<<20)
				if err := errors.Join(client.SetLinger(0), client.Close()); err != nil {
					t.Fatal(err)
				}
				if _, err := server.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
					t.Errorf("by %s the server doesn't see the client's reset: %v", to, err)
				}
			}
			w.datagrams()
			w.spoof()
			w.withdraw()
		})
	}
}

// datagrams: a UDP flow by the virtual IP gets its answers, also once conntrack takes it for a stream.
func (w world) datagrams() {
	w.Helper()
	var server, client *net.UDPConn
	err := nl.Do(w.prefix+"b", func() (err error) {
		server, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(addrB), Port: 5353})
		return err
	})
	if err != nil {
		w.Fatal(err)
	}
	defer server.Close()
	err = nl.Do(w.prefix+"a", func() (err error) {
		client, err = net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.ParseIP(addrVIP), Port: 5353})
		return err
	})
	if err != nil {
		w.Fatal(err)
	}
	defer client.Close()
	buf := make([]byte, 2000)
	deadline := time.Now().Add(time.Minute)
	_, _ = client.SetDeadline(deadline), server.SetDeadline(deadline)
	// Streams begin after 2 s (net/netfilter/nf_conntrack_proto_udp.c).
	for i, start := 0, time.Now(); time.Since(start) < 2500*time.Millisecond; i++ {
		msg := bytes.Repeat([]byte{byte(i)}, 1+i*7%1400)
		if _, err := client.Write(msg); err != nil {
			w.Fatal(err)
		}
		n, from, err := server.ReadFromUDP(buf)
		if err != nil || !bytes.Equal(buf[:n], msg) {
			w.Fatalf("datagram %d of %d bytes: %d arrive: %v", i, len(msg), n, err)
		}
		if _, err := server.WriteToUDP(buf[:n], from); err != nil {
			w.Fatal(err)
		}
		if n, err := client.Read(buf); err != nil || !bytes.Equal(buf[:n], msg) {
			w.Fatalf("answer %d of %d bytes: %d arrive: %v", i, len(msg), n, err)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// spoof: another task on the node can't send packets of a's connection.
func (w world) spoof() {
	w.Helper()
	client, server := w.connect(addrB)
	w.send(client, server, 1<<20)
	from, to := netip.MustParseAddrPort(client.LocalAddr().String()), netip.MustParseAddrPort(client.RemoteAddr().String())
	before := w.count("net1", "spoofed")
	const n = 20
	err := nl.Do(w.prefix+"spy", func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		// An IPv4 header, of which the kernel fills in length and checksum, and a TCP header with ACK.
		p := append([]byte{0x45, 0, 0, 40, 0, 1, 0x40, 0, 64, 6, 0, 0}, from.Addr().AsSlice()...)
		p = append(p, to.Addr().AsSlice()...)
		p = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(p, from.Port()), to.Port())
		p = append(p, 0, 0, 0, 1, 0, 0, 0, 1, 0x50, 0x10, 1, 0, 0, 0, 0, 0)
		for range n {
			if err := unix.Sendto(fd, p, 0, &unix.SockaddrInet4{Addr: to.Addr().As4()}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		w.Fatal(err)
	}
	if got := w.count("net1", "spoofed") - before; got != n {
		w.Errorf("the rules dropped %d of %d packets with another task's address", got, n)
	}
}

// withdraw: a route that is gone stops a connection, and one that is back continues it.
func (w world) withdraw() {
	w.Helper()
	client, server := w.connect(addrVIP)
	w.send(client, server, 1<<20)
	w.sh(`ip -n @net1 route replace unreachable %s`, addrB)
	// The program may keep to the route for as long as hold.
	buf, start := make([]byte, 1), time.Now()
	for stopped := false; !stopped; {
		if _, err := client.Write([]byte("x")); err != nil {
			w.Fatal(err)
		}
		_ = server.SetReadDeadline(time.Now().Add(2 * hold))
		_, err := server.Read(buf)
		stopped = errors.Is(err, os.ErrDeadlineExceeded)
		if !stopped && time.Since(start) > 10*time.Second {
			w.Fatalf("without a route, data arrives: %v", err)
		}
	}
	w.sh(`ip -n @net1 route replace %s via 169.254.64.2 dev vx onlink`, addrB)
	_ = server.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := server.Read(make([]byte, 1)); err != nil {
		w.Errorf("with the route, no data arrives: %v", err)
	}
}

// TestRepairs: filters that aren't the program's, or of another version, are replaced; without
// the fast path nothing is left.
func TestRepairs(t *testing.T) {
	w := build(t, true)
	for _, change := range []string{
		`tc -n @net1 qdisc del dev vx clsact`,
		`tc -n @net1 filter del dev shpa ingress`,
		`tc -n @net1 filter add dev shpa egress prio 7 u32 match u32 0 0 classid 1:1`,
		`tc -n @net2 filter add dev vx ingress prio 7 u32 match u32 0 0 classid 1:1`,
		`ip netns exec @net2 sysctl -q net.netfilter.nf_conntrack_tcp_be_liberal=0`,
		`ip netns exec @net2 sysctl -q net.netfilter.nf_conntrack_udp_timeout_stream=60`, // another constant
		`ip -n @net1 link add shpnew type veth peer name eth1 netns @spy`,
	} {
		w.sh("%s", change)
		if len(w.diff(New(Config{}))) != 1 {
			t.Errorf("%s: not noticed", change)
		}
		w.reconcile(New(Config{}))
	}
	client, server := w.connect(addrVIP)
	w.send(client, server, 1<<20)
	w.fast = false
	w.reconcile(New(Config{}))
	if out := w.filters("net1") + w.filters("net2"); out != "" {
		t.Errorf("what is left without the fast path: %s", out)
	}
	w.send(client, server, 1<<20) // the connection goes on
	w.send(server, client, 1<<20)
	w.sh(`ip -n @net1 link del vx`)
	w.fast = true
	if ops := w.diff(New(Config{})); len(ops) != 1 {
		t.Errorf("with a namespace that is not complete: %v, want one for the other", ops)
	}
}
