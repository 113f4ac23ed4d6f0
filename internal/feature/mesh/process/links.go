package process

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/mesh"
)

const (
	// linkQueue is how many bytes wait for a link before its packets are dropped, and linkUnsent how many of them wait in
	// the kernel. On a slow line its backlog is the lower bound.
	linkQueue  = 512 << 10
	linkUnsent = 128 << 10
	// strangerLife is how long a link may take to show that a node is at its other end.
	strangerLife = 5 * time.Second
	maxStrangers = 256
	lengthSize   = 2 // bytes before each packet
	// linkSilence is how long a node's link may be silent. A node closes those that it doesn't need sooner.
	linkSilence = time.Minute
)

// links are a carrier's TCP connections. After mesh.LinkGreeting, each packet follows its length in two bytes.
type links struct {
	c         *carrier
	strangers atomic.Int32
}

func newLinks(c *carrier) *links { return &links{c: c} }

// link implements mesh.Link.
type link struct {
	conn  *net.TCPConn
	known atomic.Bool
	ready chan struct{} // size 1

	mu      sync.Mutex
	queue   []byte
	backlog backlog
}

func (ls *links) dial(ctx context.Context, to netip.AddrPort) (mesh.Link, error) {
	conn, err := new(net.Dialer).DialTCP(ctx, "tcp", netip.AddrPort{}, to)
	if err != nil {
		return nil, err
	}
	l := &link{conn: conn, ready: make(chan struct{}, 1), queue: []byte(mesh.LinkGreeting)}
	l.known.Store(true)
	go ls.serve(l, 0)
	return l, nil
}

// take serves a link that the agent has accepted.
func (ls *links) take(f *os.File) {
	conn, err := net.FileConn(f)
	if err != nil {
		return
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok || ls.strangers.Load() >= maxStrangers {
		_ = conn.Close()
		return
	}
	l := &link{conn: tcp, ready: make(chan struct{}, 1)}
	ls.strangers.Add(1)
	time.AfterFunc(strangerLife, func() {
		if !l.known.Swap(true) {
			ls.strangers.Add(-1)
			l.Close()
		}
	})
	go ls.serve(l, len(mesh.LinkGreeting))
}

// serve runs until the link is closed. It skips so many bytes first.
func (ls *links) serve(l *link, skip int) {
	if raw, err := l.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, linkUnsent)
		})
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { l.write(done) })
	_ = ls.read(l, skip) // the engine finds another way, whatever the reason
	l.Close()
	close(done)
	wg.Wait()
	ls.c.engine.Closed(l)
}

func (ls *links) read(l *link, skip int) error {
	r, out := bufio.NewReaderSize(l.conn, 1<<16), ls.c.newBatch()
	// peek waits for more bytes only after it has sent what is in the batch.
	peek := func(n int) ([]byte, error) {
		if r.Buffered() < n {
			out.flush()
			if err := l.conn.SetReadDeadline(time.Now().Add(linkSilence)); err != nil {
				return nil, err
			}
		}
		return r.Peek(n)
	}
	for {
		if _, err := r.Discard(skip); err != nil {
			return err
		}
		head, err := peek(lengthSize)
		if err != nil {
			return err
		}
		skip = lengthSize + int(binary.BigEndian.Uint16(head))
		frame, err := peek(skip)
		if err != nil {
			return errors.Join(err, io.ErrUnexpectedEOF)
		}
		if inner, number := ls.c.engine.Receive(out, frame[lengthSize:], mesh.Place{Link: l}); inner != nil {
			ls.c.tunnel.fromLink(out, inner, number)
		}
		if !l.known.Load() && l.hasSent() && !l.known.Swap(true) { // the engine answers only nodes
			ls.strangers.Add(-1)
		}
	}
}

func (l *link) hasSent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queue != nil
}

func (l *link) send(head, body []byte) {
	l.mu.Lock()
	size := len(head) + len(body)
	if (len(l.queue) < linkQueue || size < shortPacket && len(l.queue) < 2*linkQueue) && l.backlog.admit(lengthSize+size, l.progress) {
		l.queue = append(append(binary.BigEndian.AppendUint16(l.queue, uint16(size)), head...), body...)
	}
	l.mu.Unlock()
	select {
	case l.ready <- struct{}{}:
	default:
	}
}

func (l *link) progress() (p progress, _ time.Time, ok bool) {
	if raw, err := l.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				// The least round trip is the line's own. The kernel has the highest number until it has measured one.
				p, ok = progress{info.Bytes_acked, min(time.Duration(info.Min_rtt)*time.Microsecond, time.Second)}, true
			}
		})
	}
	return p, time.Now(), ok
}

func (l *link) write(done <-chan struct{}) {
	out := []byte{}
	for {
		select {
		case <-done:
			return
		case <-l.ready:
		}
		l.mu.Lock()
		out, l.queue = l.queue, out[:0]
		l.mu.Unlock()
		if _, err := l.conn.Write(out); err != nil {
			l.Close()
			return
		}
	}
}

// Close implements mesh.Link.
func (l *link) Close() { _ = l.conn.Close() }
