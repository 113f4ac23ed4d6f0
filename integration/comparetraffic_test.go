package integration

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
)

// onOneCPU runs a sender that stays on its CPU. Packets of one that moves can overtake each other on any path.
func onOneCPU(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		var all, one unix.CPUSet
		err := unix.SchedGetaffinity(0, &all)
		for cpu := 0; err == nil && one.Count() == 0; cpu++ {
			if all.IsSet(cpu) {
				one.Set(cpu)
			}
		}
		if err = errors.Join(err, unix.SchedSetaffinity(0, &one)); err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}

// onSocket calls do with a socket's file descriptor.
func onSocket(c syscall.Conn, do func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return onRawSocket(raw, do)
}

func onRawSocket(raw syscall.RawConn, do func(fd int) error) (err error) {
	cerr := raw.Control(func(fd uintptr) { err = do(int(fd)) })
	return errors.Join(err, cerr)
}

func socketOption(level, option, value int) func(fd int) error {
	return func(fd int) error { return unix.SetsockoptInt(fd, level, option, value) }
}

// dialerWith returns a dialer that prepares its sockets.
func dialerWith(prepare func(fd int) error) *net.Dialer {
	return &net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error { return onRawSocket(raw, prepare) }}
}

// untilTCP waits for a state of a connection.
func untilTCP(c *net.TCPConn, is func(*unix.TCPInfo) bool) error {
	return onSocket(c, func(fd int) error {
		for start := time.Now(); ; time.Sleep(time.Millisecond) {
			info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			if err != nil || is(info) {
				return err
			} else if time.Since(start) > slow(time.Minute) {
				return fmt.Errorf("the connection stays at %+v", *info)
			}
		}
	})
}

// errorName is an error without the addresses in it.
func errorName(err error) string {
	var errno syscall.Errno
	if errors.As(err, &errno) {
		return unix.ErrnoName(errno)
	} else if errors.Is(err, os.ErrDeadlineExceeded) {
		return "timeout"
	}
	return fmt.Sprint(err)
}

// named is an address as it is in both labs. The ports of clients are left out.
func (w *twin) named(a net.Addr, withPort bool) string {
	name := w.names.Replace(a.String())
	if !withPort {
		name = name[:strings.LastIndex(name, ":")]
	}
	return name
}

// twinConn has both ends of a connection.
type twinConn struct{ client, server *net.TCPConn }

// connect makes a connection by a route. d may be nil. Only one call at a time may run in a lab.
func (w *twin) connect(r twinRoute, d *net.Dialer) (c twinConn, err error) {
	if d == nil {
		d = &net.Dialer{}
	}
	d.Deadline, d.KeepAlive = time.Now().Add(slow(2*time.Minute)), -1
	err = nl.Do(r.client, func() error {
		// If one client port came by both nodes, the server would see another port for the second connection.
		if ports, ok := map[twinRoute]string{w.routes[routeOtherNode]: "32768 46999", w.routes[routeReplicaNode]: "47000 60999"}[r]; ok {
			if err := os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte(ports), 0o600); err != nil {
				return err
			}
		}
		conn, err := d.Dial("tcp", r.to.String())
		c.client, _ = conn.(*net.TCPConn)
		return err
	})
	if err != nil {
		return c, err
	}
	l := w.listeners[r.server]
	if err = l.SetDeadline(d.Deadline); err == nil {
		c.server, err = l.AcceptTCP()
	}
	if err != nil {
		return c, errors.Join(err, c.client.Close())
	}
	return c, errors.Join(c.server.SetKeepAlive(false), c.client.SetDeadline(d.Deadline), c.server.SetDeadline(d.Deadline))
}

// greet makes a short connection.
func (w *twin) greet(r twinRoute) error {
	c, err := w.connect(r, nil)
	if err != nil {
		return fmt.Errorf("%s: %w", r.name, err)
	}
	return errors.Join(c.exchange([]byte("hello")), c.server.Close(), c.client.Close())
}

// rush makes the network busy, so that the next connection takes the shortcuts for that.
func (w *twin) rush(r twinRoute) error {
	for range 25 {
		if err := w.greet(r); err != nil {
			return err
		}
	}
	return nil
}

func (c twinConn) reset() {
	_, _, _, _ = c.client.SetLinger(0), c.server.SetLinger(0), c.client.Close(), c.server.Close()
}

// turned returns the connection with its ends swapped, or as it is.
func (c twinConn) turned(swap bool) twinConn {
	if swap {
		return twinConn{c.server, c.client}
	}
	return c
}

// carry sends data from the client to the server, and checks it there.
func (c twinConn) carry(data []byte) error {
	sent := make(chan error, 1)
	go func() { _, err := c.client.Write(data); sent <- err }()
	got := make([]byte, len(data))
	_, err := io.ReadFull(c.server, got)
	if err = errors.Join(err, <-sent); err == nil && !bytes.Equal(got, data) {
		return fmt.Errorf("%d bytes arrive changed", len(data))
	}
	return err
}

func (c twinConn) exchange(data []byte) error {
	return errors.Join(c.carry(data), c.turned(true).carry(data))
}

// rest says what the server still reads.
func (c twinConn) rest() string {
	data, err := io.ReadAll(c.server)
	return fmt.Sprintf("reads %q and %s", data, errorName(err))
}

func (w *twin) addresses(c twinConn) string {
	var peer net.Addr
	err := onSocket(c.client, func(fd int) error {
		sa, err := unix.Getpeername(fd)
		if a, ok := sa.(*unix.SockaddrInet4); ok {
			peer = &net.TCPAddr{IP: a.Addr[:], Port: a.Port}
		} else if a, ok := sa.(*unix.SockaddrInet6); ok {
			peer = &net.TCPAddr{IP: a.Addr[:], Port: a.Port}
		}
		return err
	})
	if err != nil {
		return errorName(err)
	}
	return fmt.Sprintf("%s to %s arrives as %s to %s", w.named(c.client.LocalAddr(), false), w.named(peer, true),
		w.named(c.server.RemoteAddr(), false), w.named(c.server.LocalAddr(), true))
}

func randomBytes(rng *rand.Rand, n int) []byte {
	b := make([]byte, n+8)
	for i := 0; i < n; i += 8 {
		binary.LittleEndian.PutUint64(b[i:], rng.Uint64())
	}
	return b[:n]
}

// twinEndings are the ways in which a side, here the client, ends a connection.
var twinEndings = []struct {
	name string
	end  func(c twinConn) (string, error)
}{
	{"closes", func(c twinConn) (string, error) {
		_, err := c.client.Write([]byte("bye"))
		err = errors.Join(err, c.client.Close())
		return c.rest(), err
	}},
	{"closes and listens", func(c twinConn) (string, error) {
		err := c.client.CloseWrite()
		first := c.rest()
		err = errors.Join(err, c.turned(true).carry(make([]byte, 100_000)), c.server.Close())
		return first + ", the other " + c.turned(true).rest(), err
	}},
	{"resets", func(c twinConn) (string, error) {
		err := c.exchange([]byte("?")) // the answer acknowledges all
		_, werr := c.client.Write([]byte("sorry"))
		err = errors.Join(err, werr, untilTCP(c.client, func(i *unix.TCPInfo) bool { return i.Notsent_bytes == 0 }), c.client.SetLinger(0), c.client.Close())
		return c.rest(), err
	}},
}

// compareStreams: connections carry messages of all sizes, in calm and busy times, and end in each way.
func (p twins) compareStreams() {
	p.compare("TCP", func(w *twin, rng *rand.Rand, see sights) error {
		for _, r := range w.routes {
			for _, ending := range twinEndings {
				busy, byServer := rng.IntN(2) == 0, rng.IntN(2) == 0
				name := fmt.Sprintf("%s, busy %t, by the server %t: %s", r.name, busy, byServer, ending.name)
				if busy {
					if err := w.rush(r); err != nil {
						return err
					}
				}
				c, err := w.connect(r, dialerWith(socketOption(unix.IPPROTO_IP, unix.IP_TOS, rng.IntN(64)<<2)))
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				for range rng.IntN(8) {
					err = errors.Join(err, c.turned(rng.IntN(2) == 0).carry(randomBytes(rng, 1+rng.IntN(1<<rng.IntN(20)))))
				}
				addresses := w.addresses(c)
				end, eerr := ending.end(c.turned(byServer))
				see[name] = addresses + "; " + end
				_, _ = c.client.Close(), c.server.Close()
				if err = errors.Join(err, eerr); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
		}
		return nil
	})
}

// compareSockets: what programs get from connect(2) and getpeername(2).
func (p twins) compareSockets() {
	p.compare("sockets", func(w *twin, rng *rand.Rand, see sights) error {
		var open []twinConn
		defer func() {
			for _, c := range open {
				c.reset()
			}
		}()
		try := func(name string, r twinRoute, d *net.Dialer) (port int) {
			c, err := w.connect(r, d)
			if see[name] = errorName(err); err != nil {
				return 0
			}
			open = append(open, c)
			see[name] = w.addresses(c) + ": " + errorName(c.exchange(randomBytes(rng, 3000)))
			return c.client.LocalAddr().(*net.TCPAddr).Port
		}
		for name, option := range map[string]int{"SO_REUSEPORT": unix.SO_REUSEPORT, "SO_REUSEADDR": unix.SO_REUSEADDR} {
			for i, order := range [][2]int{{routeFar, routeVIP}, {routeVIP, routeFar}} {
				for _, port := range []int{0, 5000 + 10*option + i} {
					name := fmt.Sprintf("%s, first %s from port %d, then from the same port", name, w.routes[order[0]].name, port)
					for i, route := range order {
						d := dialerWith(socketOption(unix.SOL_SOCKET, option, 1))
						if port != 0 {
							d.LocalAddr = &net.TCPAddr{Port: port}
						}
						port = try(fmt.Sprint(name, ": ", i+1), w.routes[route], d)
					}
				}
			}
		}
		for _, r := range w.routes {
			var multipath net.Dialer
			multipath.SetMultipathTCP(true)
			try("MPTCP "+r.name, r, &multipath)
			r.to = netip.AddrPortFrom(r.to.Addr(), 9)
			try("a closed port "+r.name, r, nil)
		}
		return nil
	})
}

// twinFlow has both ends of a flow of datagrams.
type twinFlow struct {
	client, server *net.UDPConn
	back           *net.UDPAddr // the client, as the server sees it
}

// send sends datagrams at once, and says what arrives where that isn't what was sent.
func (f *twinFlow) send(w *twin, answers bool, datagrams ...[]byte) (seen string, err error) {
	to, write := f.server, f.client.Write
	if answers {
		to, write = f.client, func(b []byte) (int, error) { return f.server.WriteToUDP(b, f.back) }
	}
	for _, d := range datagrams {
		if _, err := write(d); err != nil {
			return "", err
		}
	}
	if err := to.SetReadDeadline(time.Now().Add(slow(30 * time.Second))); err != nil {
		return "", err
	}
	buf, wrong := make([]byte, 1<<16), 0
	var from *net.UDPAddr
	for i, d := range datagrams {
		var n int
		if n, from, err = to.ReadFromUDP(buf); err != nil {
			return "", fmt.Errorf("datagram %d of %d: %w", i+1, len(datagrams), err)
		} else if !bytes.Equal(buf[:n], d) {
			wrong++
		}
	}
	if !answers {
		f.back = from
	}
	return fmt.Sprintf("%d of %d from %s are out of place", wrong, len(datagrams), w.named(from, answers)), nil
}

// flows opens a flow by each route. With streams, conntrack takes them for such. Otherwise they have no answer yet.
func (w *twin) flows(streams bool) (flows []*twinFlow, end func(), err error) {
	servers := map[string]*net.UDPConn{}
	var all []*net.UDPConn
	end = func() {
		for _, c := range all {
			_ = c.Close()
		}
	}
	open := func(netns string, do func() (*net.UDPConn, error)) (c *net.UDPConn) {
		err = errors.Join(err, nl.Do(netns, func() (err error) {
			if c, err = do(); err != nil {
				return err
			}
			all = append(all, c)
			return onSocket(c, socketOption(unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20))
		}))
		return c
	}
	for _, r := range w.routes {
		if servers[r.server] == nil {
			servers[r.server] = open(r.server, func() (*net.UDPConn, error) { return net.ListenUDP("udp", &net.UDPAddr{Port: twinPort}) })
		}
		client := open(r.client, func() (*net.UDPConn, error) { return net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(r.to)) })
		flows = append(flows, &twinFlow{client: client, server: servers[r.server]})
	}
	if !streams {
		for i := 0; i < len(flows) && err == nil; i++ {
			_, err = flows[i].send(w, false, []byte("hello"))
		}
		return flows, end, err
	}
	for _, pause := range []time.Duration{2100 * time.Millisecond, 0} { // net/netfilter/nf_conntrack_proto_udp.c
		for i := 0; i < 2*len(flows) && err == nil; i++ {
			_, err = flows[i/2].send(w, i%2 == 1, []byte("hello"))
		}
		time.Sleep(pause)
	}
	return flows, end, err
}

// compareDatagrams: bursts of tiny, ordinary and fragmented datagrams keep their order, have their
// priority in the host, and get the same errors.
func (p twins) compareDatagrams() {
	both := []*twin{p.on, p.off}
	for _, w := range both {
		if nltest.HasCards() {
			defer w.keepOrder()()
		}
	}
	p.compareBursts(false)
	for _, w := range both {
		// Bits 312 to 319 have the inner protocol, and 224 to 239 the EtherType. With a quota the rule gets every packet.
		const match = `udp dport 4789 quota until 1000 mbytes @th,224,16 0x800 @th,312,8 17 meta priority "0:6"`
		w.shell(w.hosts[0], countRule("ip", "postrouting", match, "accept"))
	}
	p.says("doesn't send, because chain c of table site")
	p.compareBursts(true)
	if on, off := p.on.number(p.on.hosts[0], countedBytes), p.off.number(p.off.hosts[0], countedBytes); on != off || off == 0 {
		p.Errorf("%d bytes of UDP had the priority of their type of service with the fast path, and %d without", on, off)
	}
	for _, w := range both {
		w.shell(w.hosts[0], endCount("ip"))
	}
	p.says("")
}

// compareBursts sends the datagrams of compareDatagrams, in new flows or in streams.
func (p twins) compareBursts(streams bool) {
	before := map[*twin]int{p.on: p.on.forwarded(), p.off: p.off.forwarded()}
	p.compare(fmt.Sprint("UDP, streams ", streams), func(w *twin, rng *rand.Rand, see sights) error {
		flows, end, err := w.flows(streams)
		defer end()
		if err != nil {
			return err
		}
		for i, f := range flows {
			name := w.routes[i].name
			const lowDelay = 0x10
			if err := onSocket(f.client, socketOption(unix.IPPROTO_IP, unix.IP_TOS, lowDelay)); err != nil {
				return err
			}
			for burst := range 8 {
				datagrams := make([][]byte, 40)
				for j := range datagrams {
					sizes := []int{rng.IntN(12), 12 + rng.IntN(200), 12 + rng.IntN(1300), 12 + rng.IntN(1300), 1600 + rng.IntN(1200)}
					if i > routeNear && i != routeIPv6 { // a first datagram that is too big for the overlay only finds the MTU
						sizes = sizes[:4]
					}
					datagrams[j] = randomBytes(rng, sizes[rng.IntN(len(sizes))])
				}
				if see[fmt.Sprint(name, ", burst ", burst)], err = f.send(w, burst%2 == 1, datagrams...); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
		}
		for _, f := range flows {
			_ = f.server.Close()
		}
		for i, f := range flows[:routeOtherNode] {
			_, werr := f.client.Write([]byte("is anybody there?"))
			if err := errors.Join(werr, f.client.SetReadDeadline(time.Now().Add(slow(30*time.Second)))); err != nil {
				return err
			}
			_, err := f.client.Read(make([]byte, 1))
			see[w.routes[i].name+", to a closed port"] = errorName(err)
		}
		return nil
	})
	if on, off := p.on.forwarded()-before[p.on], p.off.forwarded()-before[p.off]; 10*on > 9*off {
		p.Errorf("the rules got %d packets of UDP with the fast path, and %d without", on, off)
	}
}
