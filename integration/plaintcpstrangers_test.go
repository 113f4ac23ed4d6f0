package integration

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// admitsNothing: neither a stranger, nor a task, nor a copy of an earlier packet gets anything to a task by the port.
func (w plainLab) admitsNothing() {
	r, port := w.routes[routeFar], netip.AddrPortFrom(w.NodeList[1].Addr, 4789)
	w.finish("before the strangers", w.start(r, 0))
	capture, err := packetSocket(w.router)
	w.must(err)
	defer unix.Close(capture)
	l := w.start(r, upward)
	w.await("before the strangers", l, "plain", soon())
	w.pause("before the strangers", l)
	var hello []byte
	var stale [][]byte // IP packets
	for _, p := range captured(capture) {
		if len(p) < 1100 || len(p) > 1500 || p[0] != 0x45 || p[9] != unix.IPPROTO_TCP || binary.BigEndian.Uint16(p[22:]) != port.Port() {
			continue
		}
		if data := p[20+int(p[32]>>4)*4:]; bytes.HasPrefix(data, []byte("shoal-tcp")) {
			hello = data
		} else {
			stale = append(stale, p)
		}
	}
	if hello == nil || len(stale) < 10 {
		w.Fatalf("the router has seen %d bytes of a request, and %d packets with data", len(hello), len(stale))
	}

	arrivals, err := packetSocket(r.server)
	w.must(err)
	defer unix.Close(arrivals)
	for _, from := range []string{w.outsideNetns(), r.client} {
		for _, text := range [][]byte{[]byte("GET / HTTP/1.1\r\n\r\n"), append(hello, make([]byte, 100)...)} {
			c, err := dialFrom(from, port.String())
			w.must(err)
			w.must(c.SetDeadline(time.Now().Add(slow(5 * time.Second))))
			_, _ = c.Write(text)
			if answer, _ := io.ReadAll(c); len(answer) > 0 && !bytes.Contains(answer, []byte(`"refusal"`)) {
				w.Errorf("%s has got the answer %.100q", from, answer)
			}
			w.must(c.Close())
		}
	}
	// The copies come from the router itself, so its firewall doesn't see them.
	w.inside(w.router, func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		for _, packet := range stale[:10] {
			for _, shift := range []uint32{0, 1 << 30, 1 << 31} {
				binary.BigEndian.PutUint32(packet[24:], binary.BigEndian.Uint32(packet[24:])+shift)
				if err := unix.Sendto(fd, packet, 0, &unix.SockaddrInet4{Addr: port.Addr().As4()}); err != nil {
					return err
				}
			}
		}
		return nil
	})
	w.must(l.exchange([]byte("still there")))
	seen := captured(arrivals)
	if long := slices.IndexFunc(seen, func(p []byte) bool { return len(p) > 200 }); len(seen) == 0 || long >= 0 {
		w.Errorf("of the server's %d packets, number %d is a stranger's", len(seen), long)
	}
	if n := w.metric("node2", "shoal_plain_tcp_connections"); n > 1 {
		w.Errorf("node2 has %v outer connections", n)
	}
	w.finish("after the strangers", l)
}
