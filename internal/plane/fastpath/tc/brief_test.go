package tc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// buildBusy returns a cluster whose programs follow all connections, as they do in a busy network.
func buildBusy(t *testing.T) *cluster { return buildBusyLacking(t, Lacks{}) }

func buildBusyLacking(t *testing.T, lacks Lacks) *cluster {
	c := buildLacking(t, true, lacks)
	for _, d := range c.nodes {
		d.calm = 0
	}
	c.settle()
	client, server := c.connect(addrVIP) // resolves the neighbours
	c.passesBy(client, server, "net1", "net2")
	c.reset(client, server)
	c.sh(`for n in 1 2; do ip netns exec @net$n conntrack -F; done`)
	return c
}

// keepHalfClosed gives conntrack the time for half-closed connections that package vip gives it.
func (w world) keepHalfClosed() {
	w.Helper()
	w.sh(`for n in 1 2; do ip netns exec @net$n sysctl -q net.netfilter.nf_conntrack_tcp_timeout_close_wait=%d; done`, minHalfClosed)
}

// finish closes one direction, and waits until the other side knows.
func (w world) finish(from, to *net.TCPConn) {
	w.Helper()
	if err := from.CloseWrite(); err != nil {
		w.Fatal(err)
	}
	if _, err := to.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		w.Fatalf("after a FIN: %v, want EOF", err)
	}
}

func (w world) reset(from, to *net.TCPConn) {
	w.Helper()
	if err := errors.Join(from.SetLinger(0), from.Close()); err != nil {
		w.Fatal(err)
	}
	if _, err := to.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		w.Fatalf("after a reset: %v", err)
	}
}

// kept waits until all TCP entries that match a filter of conntrack(8) have least to most seconds
// left, on both nodes.
func (w world) kept(filter string, least, most int) {
	w.Helper()
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		var entries, wrong []string
		for line := range strings.Lines(w.sh(`for n in 1 2; do ip netns exec @net$n conntrack -L -p tcp %s 2>/dev/null; done`, filter)) {
			entries = append(entries, line)
			if s, err := strconv.Atoi(strings.Fields(line)[2]); err != nil || s < least || s > most || !strings.Contains(line, "ASSURED") {
				wrong = append(wrong, line)
			}
		}
		if len(wrong) == 0 && (least == 0 || len(entries) >= 2) {
			return
		} else if time.Since(start) > 5*time.Second {
			w.Fatalf("of %d entries with %q these don't have %d to %d s: %s", len(entries), filter, least, most, wrong)
		}
	}
}

func entryOf(client, server net.Conn) string {
	return fmt.Sprintf("--sport %d --dport %d", portOf(client), portOf(server))
}

const fiveDays = 5 * 24 * 3600

// TestShortConnections: the client's node sees each connection's SYNs and little else. However it ends, its
// entries end soon.
func TestShortConnections(t *testing.T) {
	c := buildBusy(t)
	for name, end := range map[string]func(client, server *net.TCPConn){
		"client first":  func(a, b *net.TCPConn) { c.finish(a, b); c.send(b, a, 5000); c.finish(b, a) },
		"server first":  func(a, b *net.TCPConn) { c.finish(b, a); c.send(a, b, 5000); c.finish(a, b) },
		"client resets": c.reset,
		"server resets": func(a, b *net.TCPConn) { c.reset(b, a) },
		"FIN and reset": func(a, b *net.TCPConn) { c.finish(a, b); c.reset(b, a) },
		"both at once": func(a, b *net.TCPConn) {
			var both sync.WaitGroup
			both.Go(func() { _ = a.Close() })
			both.Go(func() { _ = b.Close() })
			both.Wait()
		},
	} {
		const n = 40
		atClient, atServer := c.count("net1", "passed"), c.count("net2", "passed")
		for i := range n {
			client, server := c.connect([]string{addrB, addrVIP}[i%2])
			c.send(client, server, 100)
			c.send(server, client, 3000)
			end(client, server)
		}
		atClient, atServer = c.count("net1", "passed")-atClient, c.count("net2", "passed")-atServer
		if atClient < 2*n || atClient+atServer > 5*n {
			t.Errorf("%s: the two nodes' rules saw %d and %d packets of %d connections", name, atClient, atServer, n)
		}
		c.kept("", 0, 120)
	}
	c.spoof()
	c.withdraw()
}

// TestShortConnectionsThatLast: idle and half-closed connections are kept as long as by conntrack.
func TestShortConnectionsThatLast(t *testing.T) {
	c := buildBusy(t)
	c.keepHalfClosed()

	// The client gets no answer, and repeats its FIN. That is not the server's FIN.
	c.sh(`ip netns exec @b nft 'add table ip deaf; add chain ip deaf c { type filter hook input priority 0; tcp flags fin numgen inc mod 100 < 2 drop; }'`)
	client, server := c.connect(addrVIP)
	c.finish(client, server)
	c.kept(entryOf(client, server), minHalfClosed-300, minHalfClosed)
	c.send(server, client, 1<<20)
	c.finish(server, client)
	c.kept(entryOf(client, server), 0, 120)

	client, server = c.connect(addrVIP)
	c.send(client, server, 4<<20)
	c.kept(entryOf(client, server), fiveDays-300, fiveDays-3)
	c.passesBy(client, server, "net1", "net2")
	c.kept(entryOf(client, server)+" --state ESTABLISHED", fiveDays-300, fiveDays)
	c.finish(server, client)
	c.finish(client, server)
	c.kept(entryOf(client, server)+" --state TIME_WAIT", 1, 120)
}

// TestConntrackTakesOver: connections that the programs followed continue without them, whoever
// speaks first, also where rules drop what conntrack finds invalid.
func TestConntrackTakesOver(t *testing.T) {
	c := buildBusy(t)
	c.keepHalfClosed()
	var pairs [4][2]*net.TCPConn
	for i := range pairs {
		client, server := c.connect(addrVIP)
		c.send(client, server, 1<<20)
		c.send(server, client, 1<<20)
		pairs[i][i%2], pairs[i][1-i%2] = client, server
		if i >= 2 {
			c.finish(pairs[i][1], pairs[i][0])
		}
	}
	c.kept("--state SYN_RECV", minHalfClosed-300, fiveDays)
	c.fast = false
	c.settle()
	c.sh(`for n in 1 2; do ip netns exec @net$n nft add rule ip test forward ct state invalid drop; done`)
	for _, p := range pairs {
		c.send(p[0], p[1], 1<<20)
	}
	// Conntrack has seen the FIN of a connection that took more than a second to get there.
	c.kept("", minHalfClosed-300, fiveDays)
	for _, client := range []*net.TCPConn{pairs[0][0], pairs[1][1]} {
		c.kept(fmt.Sprint("--sport ", portOf(client)), idle-300, fiveDays)
	}
}

// TestOnePortAgain: each connection from the same port is balanced anew, at once.
func TestOnePortAgain(t *testing.T) {
	for name, build := range map[string]func(*testing.T) *cluster{
		"busy": buildBusy,
		"calm": func(t *testing.T) *cluster { return buildLacking(t, true, Lacks{}) },
	} {
		t.Run(name, func(t *testing.T) {
			c := build(t)
			c.sh(`ip netns exec @net1 nft 'insert rule ip test vip ip daddr %s dnat to numgen inc mod 2 map { 0 : %s, 1 : %s }'`, addrVIP, addrB, addrSpy)
			replicas := []*net.TCPListener{c.listen("b"), c.listen("spy")}
			for i := range 60 {
				client, server := c.connectFromOnePort(replicas[i%2])
				for range i % 7 * 40 { // some last for several jiffies
					c.send(client, server, 1)
					c.send(server, client, 1)
				}
				if i%3 == 0 {
					c.reset(client, server)
				} else {
					c.finish(server, client)
					c.finish(client, server)
				}
				_, _ = client.Close(), server.Close()
			}
		})
	}
}

// TestEntryOfAVanishedConnection: a connection that inherits an open entry is kept as long as any.
func TestEntryOfAVanishedConnection(t *testing.T) {
	c := buildBusy(t)
	l := c.listen("b")
	client, server := c.connectFromOnePort(l)
	for _, end := range []*net.TCPConn{client, server} {
		raw, err := end.SyscallConn()
		if err == nil { // a socket under repair closes silently
			err = errors.Join(turnOn(raw, unix.IPPROTO_TCP, unix.TCP_REPAIR), end.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	c.kept(entryOf(c.connectFromOnePort(l)), idle-300, fiveDays)
}

// TestResets: conntrack forgets a connection soon after its reset, although it has missed packets.
func TestResets(t *testing.T) {
	w := build(t, true)
	for i := range 2 {
		var ends [2]*net.TCPConn
		ends[i], ends[1-i] = w.connect(addrVIP)
		w.passesBy(ends[0], ends[1], "net1", "net2")
		w.reset(ends[0], ends[1])
		w.kept("", 0, 10)
	}
}

// TestDialogue: a connection returns to the fast path although one side's data is always
// unacknowledged.
func TestDialogue(t *testing.T) {
	w := build(t, true)
	client, server := w.connect(addrVIP)
	talk := func(rounds int) {
		for range rounds {
			w.send(client, server, 1)
			w.send(server, client, 1)
		}
	}
	raw, err := client.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	withOptions := func(options string) { // such packets meet the rules
		var set error
		err := raw.Control(func(fd uintptr) { set = unix.SetsockoptString(int(fd), unix.IPPROTO_IP, unix.IP_OPTIONS, options) })
		if err = errors.Join(err, set); err != nil {
			t.Fatal(err)
		}
	}
	before := w.count("net1", "passed")
	talk(100)
	withOptions("\x01\x01\x01\x01") // no operation (RFC 791)
	talk(5)
	withOptions("")
	talk(1000)
	if n := w.count("net1", "passed") - before; n < 5 || n > 100 {
		t.Errorf("the rules saw %d packets of 2,210 messages, 5 of them with options", n)
	}
}

func turnOn(c syscall.RawConn, level, option int) error {
	var set error
	err := c.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), level, option, 1) })
	return errors.Join(err, set)
}

func (w world) listen(task string) (l *net.TCPListener) {
	w.Helper()
	if err := nl.Do(w.prefix+task, func() (err error) { l, err = net.ListenTCP("tcp4", &net.TCPAddr{Port: 80}); return err }); err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = l.Close() })
	return l
}

// connectFromOnePort connects task a to the virtual IP, which has to lead to l.
func (w world) connectFromOnePort(l *net.TCPListener) (client, server *net.TCPConn) {
	w.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{Port: 5000}, Deadline: time.Now().Add(20 * time.Second), Control: reuseAddr}
	for {
		client, server, err := w.dial(d, addrVIP, l)
		if err == nil {
			return client, server
		}
		if !errors.Is(err, unix.EADDRNOTAVAIL) { // else the last one awaits its last ACK
			w.Fatalf("connect to the replica whose turn it is: %v", err)
		}
	}
}
