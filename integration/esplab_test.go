package integration

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// espLab is a foldLab in a guest, whose tap also reads the headers of ESP.
type espLab struct {
	*foldLab
	wire *espWire
}

func newESPLab(t *testing.T, name string, o lab.Options) espLab {
	if !inVM {
		t.Skip("needs ESP: runs in the guest")
	}
	w := espLab{foldLab: newFoldLab(own(t, name, o))}
	w.ok("node1", "shoal cluster update --encrypt --timeout %s", slow(time.Minute))
	w.listenIn()
	w.wire = w.tapESP()
	return w
}

// uses waits until both nodes say that they send by a cipher, and a request passes.
func (w espLab) uses(cipher, why string) {
	w.Helper()
	w.Log("waiting for", cipher)
	w.awaitWay("node1", "node1", "node2", cipher, why)
	w.awaitWay("node1", "node2", "node1", cipher, "")
	w.eventually(soon(), func() error { return w.greet(w.routes[routeFar]) })
}

var espKey = regexp.MustCompile(`aead rfc4106\(gcm\(aes\)\) (0x[0-9a-f]{40}) 128`)

// keys returns the keys of a node's states that match a filter of ip-xfrm(8).
func (w espLab) keys(netns, filter string) (all []string) {
	w.Helper()
	for _, m := range espKey.FindAllStringSubmatch(w.shell(netns, "ip xfrm state list "+filter), -1) {
		all = append(all, m[1])
	}
	return all
}

// espWire is what a machine on the underlay has seen of ESP.
type espWire struct {
	mu      sync.Mutex
	bytes   int
	tags    map[[12]byte][16]byte // of each SPI and IV
	repeats int                   // of these, with another tag
	frames  [][]byte              // the newest
}

// seen returns the bytes so far.
func (e *espWire) seen() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.bytes
}

func (e *espWire) note(frame []byte) {
	var esp []byte
	switch kind := binary.BigEndian.Uint16(frame[12:]); {
	case kind == unix.ETH_P_IP && frame[23] == unix.IPPROTO_ESP:
		esp = frame[34:]
	case kind == unix.ETH_P_IPV6 && frame[20] == unix.IPPROTO_ESP:
		esp = frame[54:]
	default:
		return
	}
	nonce, tag := [12]byte(append(esp[:4:4], esp[8:16]...)), [16]byte(esp[len(esp)-16:])
	e.mu.Lock()
	defer e.mu.Unlock()
	had, known := e.tags[nonce]
	switch {
	case !known:
		e.tags[nonce], e.bytes = tag, e.bytes+len(frame)
		e.frames = append(e.frames[max(len(e.frames)-199, 0):], append([]byte(nil), frame...))
	case had != tag:
		e.repeats++
	}
}

// packetSocket opens a socket for all frames of the underlay.
func (s site) packetSocket() (fd int) {
	s.Helper()
	s.must(nl.Do(s.underlayNetns(), func() (err error) {
		fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, int(nl.NetworkOrder(unix.ETH_P_ALL)))
		return err
	}))
	s.Cleanup(func() { _ = unix.Close(fd) })
	return fd
}

// tapESP reads the underlay until the test ends, and fails it if two packets have had one nonce.
func (s site) tapESP() *espWire {
	e, fd := &espWire{tags: map[[12]byte][16]byte{}}, s.packetSocket()
	s.must(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20))
	s.must(unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1))
	s.must(unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 100000}))
	var wg sync.WaitGroup
	wg.Go(func() {
		for buf := make([]byte, 1<<16); s.Context().Err() == nil; {
			n, _, err := unix.Recvfrom(fd, buf, 0)
			if err == nil && n >= 86 {
				e.note(buf[:n])
			}
		}
	})
	s.Cleanup(func() {
		wg.Wait()
		if e.repeats > 0 {
			s.Errorf("%d packets of ESP have repeated a nonce", e.repeats)
		}
	})
	return e
}

// inbox counts the datagrams that come to the server of a route, by their text.
type inbox struct {
	mu  sync.Mutex
	got map[string]int
}

func (w espLab) inbox(r twinRoute) *inbox {
	var c *net.UDPConn
	w.inside(r.server, func() (err error) {
		c, err = net.ListenUDP("udp", &net.UDPAddr{Port: twinPort})
		return err
	})
	w.must(c.SetReadBuffer(1 << 20))
	box := &inbox{got: map[string]int{}}
	var wg sync.WaitGroup
	wg.Go(func() {
		for buf := make([]byte, 2048); ; {
			n, err := c.Read(buf)
			if err != nil {
				return
			}
			box.mu.Lock()
			box.got[string(buf[:n])]++
			box.mu.Unlock()
		}
	})
	w.Cleanup(func() { _ = c.Close(); wg.Wait() })
	return box
}

// count returns how many datagrams with a prefix have come, and how many different ones.
func (b *inbox) count(prefix string) (all, different int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for text, n := range b.got {
		if strings.HasPrefix(text, prefix) {
			all, different = all+n, different+1
		}
	}
	return all, different
}

// sendDuring sends 50 datagrams a second to another node while a change runs. It returns their number.
func (w espLab) sendDuring(what string, change func()) (sent int) {
	w.Helper()
	var c *net.UDPConn
	w.inside(w.routes[routeFar].client, func() (err error) {
		c, err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(w.routes[routeFar].to))
		return err
	})
	defer c.Close()
	ctx, stop := context.WithCancel(w.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			_, _ = fmt.Fprintf(c, "%s %d %s", what, sent, foldSecret) // it is missed
			sent++
		}
	})
	defer wg.Wait()
	defer stop()
	change()
	stop()
	wg.Wait()
	return sent
}

// losesNothing fails the test unless each datagram arrives once while a change runs.
func (w espLab) losesNothing(box *inbox, what string, change func()) {
	w.Helper()
	sent := w.sendDuring(what, change)
	w.eventually(slow(time.Second), func() error {
		if all, different := box.count(what); all != sent || different != sent {
			return fmt.Errorf("%s: of %d datagrams, %d have arrived, %d of them twice", what, sent, all, all-different)
		}
		return nil
	})
	w.unread(what)
}
