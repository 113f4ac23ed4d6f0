package integration

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Servers and clients that run in this process, with sockets in tasks' namespaces. In the emulated
// machine, that is much faster than starting programs.

const (
	echoPort = 7000
	hello    = "?" // a datagram that asks for the server's greeting
)

// greeting is what an echo server says first: its name, and the client's address as it sees it.
type greeting struct{ server, client string }

func greet(name string, client net.Addr) []byte {
	host, _, _ := net.SplitHostPort(client.String())
	return fmt.Appendln(nil, name, host)
}

func parseGreeting(line string) (g greeting) {
	g.server, g.client, _ = strings.Cut(strings.TrimSpace(line), " ")
	return g
}

// echo returns whatever arrives at echoPort of a namespace, by TCP and UDP, until the test ends.
func (s site) echo(netns, name string) {
	s.Helper()
	var (
		streams   net.Listener
		datagrams *net.UDPConn
		running   sync.WaitGroup
	)
	err := nl.Do(netns, func() (err error) {
		if streams, err = net.ListenTCP("tcp", &net.TCPAddr{Port: echoPort}); err != nil {
			return err
		}
		if datagrams, err = net.ListenUDP("udp", &net.UDPAddr{Port: echoPort}); err != nil {
			return err
		}
		return prepareUDP(datagrams)
	})
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _, _ = streams.Close(), datagrams.Close(); running.Wait() })
	running.Go(func() {
		for c, err := streams.Accept(); err == nil; c, err = streams.Accept() {
			running.Go(func() { // the client reports what fails
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(slow(10 * time.Second)))
				_, _ = io.Copy(c, io.MultiReader(bytes.NewReader(greet(name, c.RemoteAddr())), c))
			})
		}
	})
	running.Go(func() {
		buf := make([]byte, 1<<16)
		for n, from, err := datagrams.ReadFrom(buf); err == nil; n, from, err = datagrams.ReadFrom(buf) {
			answer := buf[:n]
			if string(answer) == hello {
				answer = greet(name, from)
			}
			_, _ = datagrams.WriteTo(answer, from)
		}
	})
}

// prepareUDP removes two reasons to lose datagrams. The socket's buffer holds a whole burst. And IPv6
// fragments fit into an overlay network at once: routers don't split them, so a sender would first lose one.
func prepareUDP(c net.Conn) error {
	err := setOption(c, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20)
	if c.LocalAddr().(*net.UDPAddr).IP.To4() == nil {
		err = errors.Join(err, setOption(c, unix.SOL_IPV6, unix.IPV6_MTU, 1450))
	}
	return err
}

func setOption(c net.Conn, level, option, value int) error {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	var set error
	err = raw.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), level, option, value) })
	return errors.Join(err, set)
}

// dial connects from a namespace. The connection has a deadline, and is closed at the end of the test.
func (s site) dial(netns, protocol string, to netip.AddrPort) net.Conn {
	s.Helper()
	var c net.Conn
	err := nl.Do(netns, func() (err error) {
		c, err = net.DialTimeout(protocol, to.String(), slow(5*time.Second))
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(slow(5 * time.Second))); err != nil {
		s.Fatal(err)
	}
	return c
}

// bulk is the number of bytes that echoStream sends.
const bulk = 256 << 10

// echoStream sends random bytes to an echo server, and checks that they all return.
func echoStream(c net.Conn) (greeting, error) {
	data := make([]byte, bulk)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	sent := make(chan error, 1)
	go func() {
		_, err := c.Write(data)
		sent <- errors.Join(err, c.(*net.TCPConn).CloseWrite())
	}()
	r := bufio.NewReader(c)
	line, first := r.ReadString('\n')
	got, err := io.ReadAll(r)
	if err = errors.Join(first, err, <-sent); err != nil {
		err = fmt.Errorf("after %d of %d bytes: %w", len(got), len(data), err)
	} else if !bytes.Equal(got, data) {
		err = fmt.Errorf("%d bytes returned, and they aren't the %d that were sent", len(got), len(data))
	}
	return parseGreeting(line), err
}

// echoDatagrams sends bursts to an echo server, and checks that they return complete and in order.
// The first burst mixes datagrams that are shorter than a TCP header, usual ones, and fragmented ones.
// The second is one write that the kernel splits, as QUIC libraries do.
func echoDatagrams(c net.Conn) (greeting, error) {
	if err := prepareUDP(c); err != nil {
		return greeting{}, err
	}
	buf := make([]byte, 1<<16)
	_, sent := c.Write([]byte(hello))
	n, err := c.Read(buf)
	if err = errors.Join(sent, err); err != nil {
		return greeting{}, fmt.Errorf("first datagram: %w", err)
	}
	g := parseGreeting(string(buf[:n]))
	numbered := func(count int, sizes ...int) (burst [][]byte) {
		for i := range count {
			burst = append(burst, bytes.Repeat(binary.BigEndian.AppendUint32(nil, uint32(i)), sizes[i%len(sizes)]/4))
		}
		return burst
	}
	returns := func(burst [][]byte) error {
		for i, want := range burst {
			n, err := c.Read(buf)
			if err != nil {
				return fmt.Errorf("datagram %d, of %d bytes: %w", i, len(want), err)
			}
			if !bytes.Equal(buf[:n], want) {
				return fmt.Errorf("datagram %d, of %d bytes: got %d bytes that start with %v", i, len(want), n, buf[:min(n, 4)])
			}
		}
		return nil
	}
	burst := numbered(30, 4, 100, 3000, 1400, 9000, 100)
	for _, d := range burst {
		if _, err := c.Write(d); err != nil {
			return g, err
		}
	}
	if err := returns(burst); err != nil {
		return g, err
	}
	const segment = 1200
	burst = numbered(10, segment)
	if err := setOption(c, unix.SOL_UDP, unix.UDP_SEGMENT, segment); err != nil {
		return g, err
	}
	if _, err = c.Write(slices.Concat(burst...)); err == nil {
		err = returns(burst)
	}
	if err != nil {
		return g, fmt.Errorf("with UDP_SEGMENT: %w", err)
	}
	return g, nil
}
