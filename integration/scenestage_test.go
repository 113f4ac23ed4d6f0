package integration

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const (
	scenePort = 7000
	sceneWait = 5 * time.Second // for an answer
	// The server answers lateWord after lateAnswer, which is longer than the kernel's times for a closing connection.
	lateWord   = "late"
	lateAnswer = 130 * time.Second
)

// stage is a lab with the service "one" on node2. The test's process has the sockets of its replica and its clients.
type stage struct {
	site
	ways    []sceneWay
	senders []string     // namespaces that compute real checksums in the scenes
	used    map[int]bool // ports that a client has had, or that the kernel has moved one to
}

// sceneWay is a way from a client to the replica.
type sceneWay struct {
	name, from string // from is a network namespace
	to         netip.AddrPort
	isVIP      bool
	self       bool           // the client is the replica
	twin       netip.AddrPort // another way from there to the replica
	twinName   string
}

// newStage makes the service with further flags, and its clients.
func newStage(s site, flags string) *stage {
	s.ok("node1", "shoal net create --subnet 10.63.0.0/24 --subnet fd63::/64 app")
	s.ok("node1", "shoal address create public %s %s", held4, held6)
	s.ok("node1", "shoal address move public node1")
	s.whoami("one", 1, "--network app --constraint node.name==node2 -p 7000:7000 -p 7000:7000/udp "+
		"-p public:7001:7000 -p public:7001:7000/udp "+flags)
	s.ok("node1", "shoal svc create --name client --mode global --network app -- sleep 1d")
	tasks, replica := usual{site: s}, s.running("one")[0]
	home := tasks.netnsOf(replica)
	st := &stage{site: s, used: map[int]bool{}}
	st.serve(home)

	clients := map[string]string{}
	for _, t := range s.running("client") {
		clients[t.NodeName] = tasks.netnsOf(t)
	}
	st.senders = []string{s.ovns("node1", "app"), s.ovns("node2", "app"), clients["node2"]}
	nodes := s.Nodes()
	for version, addrs := range [][4]netip.Addr{
		{netip.MustParseAddr("10.63.0.2"), nodes[0].Addr, nodes[1].Addr, netip.MustParseAddr(held4)},
		{netip.MustParseAddr("fd63::2"), nodes[0].Addr6, nodes[1].Addr6, netip.MustParseAddr(held6)},
	} {
		at := func(a netip.Addr) netip.AddrPort { return netip.AddrPortFrom(a, scenePort) }
		vip, direct, outside := at(addrs[0]), at(addrIn(replica, addrs[0])), s.outsideNetns()
		for _, w := range []sceneWay{
			{name: "virtual IP from another node", from: clients["node1"], to: vip, isVIP: true, twin: direct, twinName: "the replica"},
			{name: "virtual IP from the replica's node", from: clients["node2"], to: vip, isVIP: true, twin: direct, twinName: "the replica"},
			{name: "virtual IP from the replica", from: home, to: vip, isVIP: true, self: true},
			{name: "port at another node", from: outside, to: at(addrs[1]), twin: at(addrs[2]), twinName: "the replica's node"},
			{name: "port at the replica's node", from: outside, to: at(addrs[2])},
			{name: "floating address", from: outside, to: netip.AddrPortFrom(addrs[3], 7001), twin: at(addrs[1]), twinName: "its holder"},
		} {
			w.name += []string{", IPv4", ", IPv6"}[version]
			st.ways = append(st.ways, w)
		}
	}
	st.avoidBoundPorts()
	st.awaitWays()
	return st
}

func (st *stage) awaitWays() {
	for _, w := range st.ways {
		st.eventually(slow(20*time.Second), func() error {
			c, err := w.dial("tcp", st.portAbove(10000), w.to)
			if err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
			return c.Close()
		})
	}
}

// avoidBoundPorts keeps the scenes off the ports that the clients' namespaces use already. A task's name server has two
// that the kernel has chosen.
func (st *stage) avoidBoundPorts() {
	for _, w := range st.ways {
		for _, file := range []string{"tcp", "udp", "tcp6", "udp6"} {
			for _, socket := range st.procNet(w.from, file)[1:] {
				_, hex, _ := strings.Cut(socket[1], ":")
				port, err := strconv.ParseUint(hex, 16, 16)
				st.must(err)
				st.used[int(port)] = true
			}
		}
	}
}

// portAbove returns a port that no scene has had.
func (st *stage) portAbove(port int) int {
	for port++; st.used[port]; port++ {
	}
	st.used[port] = true
	return port
}

// serve answers each line and each datagram with the client's address, and with what it got.
func (st *stage) serve(netns string) {
	var (
		streams net.Listener
		packets net.PacketConn
		wg      sync.WaitGroup
	)
	st.must(nl.Do(netns, func() (err error) {
		if streams, err = net.Listen("tcp", fmt.Sprintf(":%d", scenePort)); err == nil {
			packets, err = net.ListenPacket("udp", fmt.Sprintf(":%d", scenePort))
		}
		return err
	}))
	ctx := st.Context()
	st.Cleanup(func() { _, _ = streams.Close(), packets.Close(); wg.Wait() })
	wg.Go(func() {
		buf := make([]byte, 1<<16)
		for {
			n, from, err := packets.ReadFrom(buf)
			if err != nil {
				return
			}
			_, _ = packets.WriteTo(fmt.Appendf(nil, "%s %s", from, buf[:n]), from)
		}
	})
	wg.Go(func() {
		for {
			c, err := streams.Accept()
			if err != nil {
				return
			}
			_ = c.(*net.TCPConn).SetKeepAlive(false) // probes would renew the entries of a half-closed connection
			st.Cleanup(func() { _ = c.Close() })
			wg.Go(func() {
				defer func() { _ = c.Close() }()
				for lines := bufio.NewScanner(c); lines.Scan(); {
					if lines.Text() != lateWord {
						_, _ = fmt.Fprintf(c, "%s %s\n", c.RemoteAddr(), lines.Text())
					} else if sleep.For(ctx, lateAnswer) {
						_, _ = fmt.Fprintln(c, lateWord)
					}
				}
			})
		}
	})
}

// dial connects from a port that other sockets may share; 0: from any. No socket balances such a connection.
func (w sceneWay) dial(protocol string, port int, to netip.AddrPort) (c net.Conn, err error) {
	d := net.Dialer{Timeout: sceneWait, KeepAlive: -1, LocalAddr: &net.TCPAddr{Port: port}}
	if protocol == "udp" {
		d.LocalAddr = &net.UDPAddr{Port: port}
	}
	if port == 0 {
		d.LocalAddr = nil
	}
	d.Control = func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
	}
	err = nl.Do(w.from, func() (err error) { c, err = d.Dial(protocol, to.String()); return err })
	return c, err
}

// echo sends a line of a size, and returns the address that the server saw.
func echo(c net.Conn, size int) (seen netip.AddrPort, err error) {
	sent := strings.Repeat("x", size-1) + "\n"
	if err := c.SetDeadline(time.Now().Add(sceneWait)); err != nil {
		return seen, err
	}
	if _, err := c.Write([]byte(sent)); err != nil {
		return seen, err
	}
	line, err := bufio.NewReaderSize(c, size+100).ReadString('\n')
	if err != nil {
		return seen, err
	}
	from, got, _ := strings.Cut(line, " ")
	if got != sent {
		return seen, fmt.Errorf("%d bytes came back for %d", len(got), len(sent))
	}
	return netip.ParseAddrPort(from)
}

// sight says in words what the server saw of a client.
func (w sceneWay) sight(c net.Conn, size int) string {
	seen, err := echo(c, size)
	if errors.Is(err, unix.EMSGSIZE) { // the client has learnt the path's MTU
		seen, err = echo(c, size)
	}
	if err != nil {
		return err.Error()
	}
	own := netip.MustParseAddrPort(c.LocalAddr().String())
	addr, port := seen.Addr().String(), "another port"
	if seen.Addr() == own.Addr() {
		addr = "the client's address"
	}
	if seen.Port() == own.Port() {
		port = "the client's port"
	}
	return "the server sees " + addr + " and " + port
}

// unchanged is the sight that the manual promises.
func (w sceneWay) unchanged() string {
	addr := "the client's address"
	if w.self {
		addr = map[bool]string{true: "169.254.1.1", false: "fd63::1"}[w.to.Addr().Is4()]
	}
	return "the server sees " + addr + " and the client's port"
}
