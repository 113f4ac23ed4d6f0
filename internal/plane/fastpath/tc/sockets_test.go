package tc

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// balanced is a cluster whose first node balances task a's connections in its sockets. Tasks b and spy
// listen. The rules lead the virtual IP to b.
type balanced struct {
	*cluster
	sockets  *Sockets
	desired  fastpath.Sockets
	replicas map[string]*net.TCPListener // by address
}

func buildBalanced(t *testing.T) *balanced {
	b := &balanced{cluster: buildLacking(t, true, Lacks{})}
	b.replicas = map[string]*net.TCPListener{addrB: b.listen("b"), addrSpy: b.listen("spy")}
	b.desired = fastpath.Sockets{Complete: true, Callers: []fastpath.Caller{{Netns: b.prefix + "a", Subnet: netip.MustParsePrefix("10.77.0.0/24"), VNI: 77}}}
	b.sh(`ip -n @net1 route add unreachable 10.77.0.0/24
		ip netns exec @net1 nft 'add counter ip test virtual; add rule ip test source ip daddr %s counter name virtual'`, addrVIP)
	b.startAgent()
	b.weigh(1, 0)
	return b
}

func (b *balanced) startAgent() {
	b.Helper()
	s, err := NewSockets(b.prefix)
	if errors.Is(err, errNoCgroups) {
		b.Skip(err)
	} else if err != nil {
		b.Fatal(err)
	}
	d := New(Config{Bypass: true, Host: b.prefix + "host1", Sockets: s})
	b.Cleanup(func() { _, _ = s.Close(), d.Close() })
	if err := b.nodes[0].Close(); err != nil {
		b.Fatal(err)
	}
	b.sockets, b.nodes[0] = s, d
	b.settle()
}

func (b *balanced) socketsTodo() []reconcile.Op {
	b.Helper()
	have, err := b.sockets.Observe(b.Context(), b.desired)
	if err != nil {
		b.Fatal(err)
	}
	return fastpath.DiffSockets(b.desired, have)
}

func (b *balanced) settleSockets() {
	b.Helper()
	for _, op := range b.socketsTodo() {
		if err := b.sockets.Apply(b.Context(), op); err != nil {
			b.Fatal(err)
		}
	}
	for range 2 {
		if ops := b.socketsTodo(); len(ops) != 0 {
			b.Fatalf("still to do: %v", ops)
		}
		b.sockets.due = time.Time{} // and by what the kernel has
	}
}

const removed = -1 // in place of a weight

func (b *balanced) weigh(ofB, ofSpy int) {
	b.Helper()
	s := fastpath.Server{VNI: 77, VIP: netip.MustParseAddr(addrVIP)}
	for _, r := range []fastpath.Backend{{Addr: netip.MustParseAddr(addrSpy), Weight: ofSpy}, {Addr: netip.MustParseAddr(addrB), Weight: ofB}} {
		if r.Weight != removed {
			s.Backends = append(s.Backends, r)
		}
	}
	if b.desired.Servers = nil; len(s.Backends) > 0 {
		b.desired.Servers = []fastpath.Server{s}
	}
	b.settleSockets()
}

// callFrom connects task a to l by an address, from a port that it can use again; 0: any.
func (w world) callFrom(port int, to string, l *net.TCPListener) (client, server *net.TCPConn, err error) {
	return w.dial(net.Dialer{LocalAddr: &net.TCPAddr{Port: port}, Deadline: time.Now().Add(time.Minute), Control: reuseAddr}, to, l)
}

func reuseAddr(_, _ string, c syscall.RawConn) error {
	return turnOn(c, unix.SOL_SOCKET, unix.SO_REUSEADDR)
}

// open starts a connection from a task to the virtual IP.
func (b *balanced) open(task string, family int) (client *os.File) {
	b.Helper()
	vip := netip.MustParseAddr(addrVIP)
	var to unix.Sockaddr = &unix.SockaddrInet4{Addr: vip.As4(), Port: 80}
	if family == unix.AF_INET6 {
		to = &unix.SockaddrInet6{Addr: vip.As16(), Port: 80}
	}
	err := nl.Do(b.prefix+task, func() error {
		fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		client = os.NewFile(uintptr(fd), "client")
		return unix.Connect(fd, to)
	})
	if !errors.Is(err, unix.EINPROGRESS) {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = client.Close() })
	return client
}

// accept returns the replica that gets the next connection.
func (b *balanced) accept() string {
	b.Helper()
	for start := time.Now(); time.Since(start) < time.Minute; {
		for name, l := range b.replicas {
			_ = l.SetDeadline(time.Now().Add(time.Millisecond))
			if c, err := l.Accept(); err == nil {
				b.Cleanup(func() { _ = c.Close() })
				if from := c.RemoteAddr().(*net.TCPAddr).IP.String(); from != addrA {
					b.Errorf("the replica sees client %s, want %s", from, addrA)
				}
				return name
			}
		}
	}
	b.Fatal("no replica gets the connection")
	return ""
}

// shares counts where connections go, and checks that each has the virtual IP as its peer.
func (b *balanced) shares(n, family int) map[string]int {
	b.Helper()
	got := map[string]int{}
	for range n {
		client := b.open("a", family)
		got[b.accept()]++
		c, err := net.FileConn(client)
		if err != nil {
			b.Fatal(err)
		}
		if peer := fmt.Sprint(c.RemoteAddr()); peer != addrVIP+":80" {
			b.Errorf("getpeername: %s, want the virtual IP", peer)
		}
		_ = c.Close()
	}
	return got
}

func TestSocketLimits(t *testing.T) {
	object, err := loadSocket()
	if err != nil {
		t.Fatal(err)
	}
	if len(socketServer{}.Slots) != fastpath.MaxSlots || object.Maps[socketMapServers].MaxEntries != fastpath.MaxServers {
		t.Error("the limits of bpf/servers.h differ from those of package fastpath")
	}
}

// TestSockets: replicas get their exact shares, and no packet has the virtual IP.
func TestSockets(t *testing.T) {
	b := buildBalanced(t)
	for _, c := range []struct{ b, spy int }{{1, 1}, {3, 1}, {0, 1}, {1, removed}} {
		b.weigh(c.b, c.spy)
		want := map[string]int{addrB: 3 * c.b, addrSpy: 3 * c.spy}
		maps.DeleteFunc(want, func(_ string, n int) bool { return n <= 0 })
		for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
			if got := b.shares(want[addrB]+want[addrSpy], family); !maps.Equal(got, want) {
				t.Errorf("weights %v, family %d: %v, want %v", c, family, got, want)
			}
		}
	}
	b.weigh(1, 1)
	b.desired.Servers[0].Random = true
	b.settleSockets()
	for last, tries := "", 0; ; tries++ {
		b.open("a", unix.AF_INET)
		next := b.accept()
		if next == last {
			break
		} else if last = next; tries == 60 {
			t.Fatal("random replicas take turns")
		}
	}
	if n := b.count("net1", "virtual"); n != 0 {
		t.Errorf("%d packets went to the virtual IP", n)
	}
}

// TestSocketsLeaveToRules: what the sockets don't balance reaches the replica of the rules.
func TestSocketsLeaveToRules(t *testing.T) {
	b := buildBalanced(t)
	expect := func(why, replica string) {
		t.Helper()
		if got := b.shares(2, unix.AF_INET); got[replica] != 2 {
			t.Errorf("%s: %v, want all at %s", why, got, replica)
		}
	}
	b.weigh(0, 0)
	expect("all replicas drain", addrB)
	b.weigh(removed, removed)
	expect("no server", addrB)
	b.weigh(removed, 1)
	expect("a server", addrSpy)
	b.datagrams()
	caller := b.desired.Callers[0]
	for why, change := range map[string]func(*fastpath.Caller){
		"the task's own service": func(c *fastpath.Caller) { c.Own = netip.MustParseAddr(addrVIP) },
		"another task":           func(c *fastpath.Caller) { c.Netns = b.prefix + "spy" },
		"a task that is gone":    func(c *fastpath.Caller) { c.Netns = b.prefix + "gone" },
		"another network":        func(c *fastpath.Caller) { c.VNI++ },
		"another subnet":         func(c *fastpath.Caller) { c.Subnet = netip.MustParsePrefix("10.77.0.0/26") },
	} {
		change(&b.desired.Callers[0])
		b.settleSockets()
		expect(why, addrB)
		b.desired.Callers[0] = caller
	}
	b.settleSockets()
	if err := b.sockets.Close(); err != nil {
		t.Fatal(err)
	}
	expect("no agent", addrB)
}

func TestObservedSocketsStay(t *testing.T) {
	b := buildBalanced(t)
	b.socketsTodo() // reads the maps
	before, err := b.sockets.Observe(t.Context(), b.desired)
	if err != nil {
		t.Fatal(err)
	}
	was := b.desired
	b.weigh(removed, 1)
	if ops := fastpath.DiffSockets(was, before); len(ops) != 0 {
		t.Errorf("a later change has altered what was observed: %v", ops)
	}
}

func TestSocketsAreRepaired(t *testing.T) {
	b := buildBalanced(t)
	b.weigh(removed, 1)
	for name, damage := range map[string]func() error{
		"link": func() error { return b.sockets.links[2].Detach() },
		"server": func() error {
			return b.sockets.shared.setServer(fastpath.Server{VNI: 77, VIP: netip.MustParseAddr(addrVIP)})
		},
		"caller": func() error {
			var key socketCallerKey
			return errors.Join(b.sockets.programs.Callers.NextKey(nil, &key), b.sockets.programs.Callers.Delete(&key))
		},
	} {
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		b.sockets.due = time.Time{}
		if len(b.socketsTodo()) != 1 {
			t.Errorf("%s: not noticed", name)
		}
		b.settleSockets()
		if got := b.shares(1, unix.AF_INET); got[addrSpy] != 1 {
			t.Errorf("%s: after the repair: %v", name, got)
		}
	}
}

// TestReplicaIsGone: a connection outlasts a missing route. It is reset when its replica was removed, too.
func TestReplicaIsGone(t *testing.T) {
	for name, meanwhile := range map[string]func(*balanced){
		"at once": func(*balanced) {},
		"with rules of services": func(b *balanced) {
			want := fastpath.State{Networks: []fastpath.Network{{Netns: b.prefix + "net1", Sockets: true, Fast: true, Policed: true}}}
			for _, todo := range []bool{true, false} {
				have, err := b.nodes[0].Observe(b.Context(), want)
				ops := fastpath.Diff(want, have)
				for _, op := range ops {
					err = errors.Join(err, b.nodes[0].Apply(b.Context(), op))
				}
				if err != nil || todo != (len(ops) > 0) {
					b.Fatalf("%v: %v", ops, err)
				}
			}
		},
		"by the next agent": func(b *balanced) {
			if err := b.sockets.Close(); err != nil {
				b.Fatal(err)
			}
			b.startAgent()
			b.settleSockets()
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := buildBalanced(t)
			client, server, err := b.call(b.replicas[addrB])
			direct, _, derr := b.dial(net.Dialer{Deadline: time.Now().Add(time.Minute)}, addrB, b.replicas[addrB])
			if err = errors.Join(err, derr); err != nil {
				t.Fatal(err)
			}
			b.send(client, server, 1<<20)
			meanwhile(b)
			b.weigh(0, 1)
			b.sh(`ip -n @net1 route del %s`, addrB)
			b.stops(client, server, "no route")
			b.sh(`ip -n @net1 route add %s via 169.254.64.2 dev vx onlink`, addrB)
			_ = server.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := server.Read(make([]byte, 1)); err != nil {
				t.Fatalf("with the route, no data arrives: %v", err)
			}

			b.weigh(removed, 1)
			b.sh(`ip -n @net1 route del %s`, addrB)
			for err == nil {
				_, derr = direct.Write([]byte("x"))
				_, err = client.Write(make([]byte, 20000))
				time.Sleep(hold / 10)
			}
			if !errors.Is(err, syscall.ECONNRESET) || derr != nil {
				t.Errorf("by the virtual IP: %v, want a reset; by the replica's address: %v, want it to wait", err, derr)
			}
		})
	}
}

// TestReplicaGoesWhileConnecting: the repeated SYN goes to another replica, or is refused if there is none.
func TestReplicaGoesWhileConnecting(t *testing.T) {
	for _, other := range []int{1, removed} {
		t.Run(fmt.Sprint("other=", other), func(t *testing.T) {
			b := buildBalanced(t)
			b.sh(`ip netns exec @b nft 'add table ip deaf; add chain ip deaf c { type filter hook input priority 0; policy drop; }'`)
			client := b.open("a", unix.AF_INET)
			_ = client.SetDeadline(time.Now().Add(time.Minute))
			b.weigh(removed, other)
			b.sh(`ip -n @net1 route del %s`, addrB)
			if other != removed {
				if got := b.accept(); got != addrSpy {
					t.Fatalf("the connection goes to %s", got)
				}
				b.weigh(removed, removed) // and that one goes, too
				b.sh(`ip -n @net1 route del %s`, addrSpy)
			}
			var err error
			for ; err == nil; time.Sleep(hold / 10) {
				_, err = client.Write([]byte("x"))
			}
			if want := map[int]error{1: syscall.ECONNRESET, removed: syscall.ECONNREFUSED}[other]; !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
		})
	}
}

// TestRulesAfterSockets: a replica rejects some SYNs from the ports of connections that it has closed,
// if these had another destination. The client's next SYN has to reach the same replica, which takes it.
func TestRulesAfterSockets(t *testing.T) {
	b := buildBalanced(t)
	const first, n = 5000, 40
	for port := first; port < first+n; port++ {
		client, server, err := b.callFrom(port, addrVIP, b.replicas[addrB])
		if err != nil {
			t.Fatal(err)
		}
		b.finish(server, client)
		b.finish(client, server)
	}
	b.weigh(removed, removed)
	b.sh(`ip netns exec @net1 conntrack -F
		ip netns exec @net1 nft 'insert rule ip test vip ip daddr %s dnat to numgen inc mod 2 map { 0 : %s, 1 : %s }'`, addrVIP, addrB, addrSpy)
	for port := first; port < first+n; port++ {
		err := nl.Do(b.prefix+"a", func() error {
			c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{Port: port}, Timeout: time.Minute, Control: reuseAddr}).Dial("tcp4", addrVIP+":80")
			if err == nil {
				t.Cleanup(func() { _ = c.Close() })
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := b.accept(); got != addrB {
			t.Fatalf("the connection from port %d was balanced again, to %s", port, got)
		}
		b.shares(1, unix.AF_INET) // the other replica's turn
	}
}
