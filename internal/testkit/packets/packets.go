// Package packets sends packets of the sizes that the kernel treats differently, for tests of a path.
package packets

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Size is a kind of packet.
type Size string

// The sizes.
const (
	Small      Size = "small"      // the kernel checks the sum of such a packet itself, whatever the card says
	Full       Size = "full"       // exactly the MTU
	Fragmented Size = "fragmented" // several fragments, or several segments of TCP
)

// Sizes has all sizes. The largest is first, so a test with one request sends that.
var Sizes = []Size{Fragmented, Full, Small}

const (
	small      = 16
	fragmented = 4000 // more than two packets at the usual MTU, and less than web servers allow for a header

	udpHeader, ip4Header, ip6Header = 8, 20, 40
)

// At returns the length of a UDP payload that has this size at an MTU.
func (s Size) At(mtu int, v6 bool) int {
	full := mtu - ip4Header - udpHeader
	if v6 {
		full = mtu - ip6Header - udpHeader
	}
	const longest = 65000 // the loopback device has room for more than a datagram can have
	switch s {
	case Small:
		return small
	case Full:
		return min(full, longest)
	}
	return min(max(fragmented, 2*full), longest)
}

// On is At with the MTU that the kernel has for the path of a connected socket.
func (s Size) On(c net.Conn) (int, error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return 0, err
	}
	v6 := strings.HasPrefix(c.RemoteAddr().String(), "[")
	level, option := unix.IPPROTO_IP, unix.IP_MTU
	if v6 {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	var mtu int
	var get error
	err = raw.Control(func(fd uintptr) { mtu, get = unix.GetsockoptInt(int(fd), level, option) })
	if err = errors.Join(err, get); err != nil {
		return 0, fmt.Errorf("read the MTU to %s: %w", c.RemoteAddr(), err)
	}
	return s.At(mtu, v6), nil
}

// PadHeader is the header of an HTTP request that whoami repeats in its answer.
const PadHeader = "X-Pad"

// Pad returns a text that gives a request by TCP this size. A full segment is followed by a short one.
func (s Size) Pad() string { return strings.Repeat("x", s.At(1500, false)) }

// resendAfter is the wait for the answer to a long datagram.
const resendAfter = 250 * time.Millisecond

// Ask sends a datagram to whoami, and returns the answer, which whoami makes as long. A long datagram is sent again
// until the deadline: a sender loses one when it learns of a smaller MTU on the path, and so does the server.
func (s Size) Ask(c net.Conn, deadline time.Time) ([]byte, error) {
	buf := make([]byte, 1<<16)
	for {
		size, err := s.On(c)
		if err != nil {
			return nil, err
		}
		until := deadline
		if s != Small && time.Until(deadline) > resendAfter {
			until = time.Now().Add(resendAfter)
		}
		n, err := exchange(c, bytes.Repeat([]byte{'x'}, size), buf, until)
		switch {
		case err == nil && n < size:
			return nil, fmt.Errorf("the answer to a %s datagram of %d bytes has only %d", s, size, n)
		case err == nil:
			return buf[:n], nil
		case !time.Now().Before(deadline) || !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, unix.EMSGSIZE):
			return nil, fmt.Errorf("a %s datagram of %d bytes: %w", s, size, err)
		}
	}
}

func exchange(c net.Conn, request, answer []byte, until time.Time) (int, error) {
	if err := c.SetDeadline(until); err != nil {
		return 0, err
	}
	if _, err := c.Write(request); err != nil {
		return 0, err
	}
	return c.Read(answer)
}

// AskAll sends a datagram of each size to whoami. Each has a new socket from dial, and so long for its answer.
func AskAll(dial func() (net.Conn, error), wait time.Duration) error {
	for _, s := range Sizes {
		c, err := dial()
		if err != nil {
			return err
		}
		_, err = s.Ask(c, time.Now().Add(wait))
		if err = errors.Join(err, c.Close()); err != nil {
			return err
		}
	}
	return nil
}
