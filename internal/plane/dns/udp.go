package dns

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
	"unsafe"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

const (
	// readRetry is the pause after a failed read of a UDP socket.
	readRetry = 10 * time.Millisecond
	// maxQuery is the longest query over UDP, in bytes; longer ones are malformed. A name has at most 255.
	maxQuery = 4096
	// batchSize is the number of datagrams in one system call. The calls cost far more than the answers do.
	batchSize = 32
)

// batch has the buffers for one read of a socket, and for the answers. A socket has one only while it has queries.
type batch struct {
	queries, answers datagrams
	peers            [batchSize]unix.RawSockaddrInet6 // has room for an IPv4 address, too
	answered         int
	quick            scratch
}

// datagrams are the arguments of recvmmsg(2) and sendmmsg(2). The batches of x/net/ipv4 don't fit: their buffers are
// held while a socket waits, which would cost memory for each task.
type datagrams struct {
	headers [batchSize]struct {
		unix.Msghdr
		length uint32
	}
	vectors [batchSize]unix.Iovec
	data    [batchSize][max(maxQuery, maxUDP)]byte
}

var batches = sync.Pool{New: func() any {
	b := new(batch)
	for _, d := range []*datagrams{&b.queries, &b.answers} {
		for i := range batchSize {
			d.vectors[i].Base = &d.data[i][0]
			d.vectors[i].SetLen(maxQuery)
			d.headers[i].Iov, d.headers[i].Iovlen = &d.vectors[i], 1
			d.headers[i].Name = (*byte)(unsafe.Pointer(&b.peers[i]))
		}
	}
	return b
}}

// call passes some of the datagrams to a system call that doesn't wait, so the scheduler needn't know of it.
func (d *datagrams) call(trap, fd uintptr, from, to int) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(&d.headers[from])), uintptr(to-from),
		unix.MSG_DONTWAIT, 0, 0)
	return int(n), errno
}

// receive reads the queries that wait, and returns their number.
func (b *batch) receive(fd uintptr) (int, unix.Errno) {
	for i := range batchSize {
		b.queries.headers[i].Namelen = unix.SizeofSockaddrInet6
	}
	b.answered = 0
	return b.queries.call(unix.SYS_RECVMMSG, fd, 0, batchSize)
}

func (b *batch) query(i int) []byte { return b.queries.data[i][:b.queries.headers[i].length] }

// peer returns the sender of a query.
func (b *batch) peer(i int) netip.AddrPort {
	six := &b.peers[i]
	port := (*[2]byte)(unsafe.Pointer(&six.Port))
	addr := netip.AddrFrom16(six.Addr)
	if six.Family == unix.AF_INET {
		addr = netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(six)).Addr)
	}
	return netip.AddrPortFrom(addr, uint16(port[0])<<8|uint16(port[1]))
}

// answer queues a copy of the answer to a query. It ignores an empty one.
func (b *batch) answer(i int, message []byte) {
	if len(message) == 0 {
		return
	}
	to, from := &b.answers.headers[b.answered], &b.queries.headers[i]
	to.Name, to.Namelen = from.Name, from.Namelen
	to.Iov.SetLen(copy(b.answers.data[b.answered][:], message))
	b.answered++
}

// send sends the queued answers. One that fails is lost, as on a wire.
func (b *batch) send(fd uintptr) {
	for sent := 0; sent < b.answered; {
		n, errno := b.answers.call(unix.SYS_SENDMMSG, fd, sent, b.answered)
		if errno != 0 {
			n = 1
		}
		sent += n
	}
}

// udpServer serves the UDP socket of one task.
type udpServer struct {
	*Server
	who  *asking
	conn *net.UDPConn
	wg   *sync.WaitGroup // of the forwarded queries
}

// serve takes queries until ctx ends; those that are forwarded go on until fctx does.
func (s *udpServer) serve(ctx, fctx context.Context) error {
	raw, err := s.conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed bool
	// After a short read the socket is empty, and the next query wakes the goroutine.
	read := func(fd uintptr) (again bool) {
		b := batches.Get().(*batch)
		defer batches.Put(b)
		n, errno := b.receive(fd)
		if failed = errno != 0; failed {
			return errno != unix.EAGAIN
		}
		s.answerAll(fctx, b, n)
		b.send(fd)
		return n == batchSize
	}
	for {
		err := raw.Read(read)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil || failed:
			time.Sleep(readRetry) // for errors that last
		}
	}
}

// answerAll answers or forwards the first n queries of a batch.
func (s *udpServer) answerAll(fctx context.Context, b *batch, n int) {
	zone, asker, start := s.zone.Load(), s.who.asker(), time.Now()
	var quick tally
	for i := range n {
		if out := zone.quick(asker, b.query(i), &b.quick); out != nil {
			b.answer(i, out)
			quick.add(b.query(i))
		} else {
			b.answer(i, s.answerSlowly(fctx, b, i, start))
		}
	}
	s.metrics.quick(quick, start)
}

// answerSlowly returns the answer to a query of any kind. It returns nil if it has dropped or forwarded the query.
func (s *udpServer) answerSlowly(fctx context.Context, b *batch, i int, start time.Time) []byte {
	req, rcode := parse(b.query(i))
	if rcode == drop {
		s.metrics.dropped.Inc()
		return nil
	}
	resp, up := s.answer(s.who.asker(), req, rcode)
	if up != nil {
		if place := s.forwards.try(s.who); place != nil {
			up.who = s.who
			peer := b.peer(i)
			s.wg.Go(func() {
				defer place.release()
				resp, source := s.outside(fctx, up, req)
				s.metrics.replied(resp, source, start)
				buf := s.buffers.Get().(*[]byte)
				defer s.buffers.Put(buf)
				if out := pack(resp, udpSize(req), *buf); out != nil {
					_, _ = s.conn.WriteToUDPAddrPort(out, peer)
				}
			})
			return nil
		}
		resp = failure(req, mdns.RcodeServerFailure)
	}
	s.metrics.replied(resp, fromCluster, start)
	return pack(resp, udpSize(req), b.quick.out[:])
}
