package peer

import (
	"net"

	"golang.org/x/sys/unix"
)

// tcpRTOMax is TCP_RTO_MAX_MS, which Linux has since 6.15. Its least value is a second.
const tcpRTOMax = 44

// limitBackoff has the kernel retransmit at least once a second. Older kernels only begin to back off later, after
// six retransmissions. A kernel that refuses an option just recovers more slowly.
func limitBackoff(c *net.TCPConn) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		if unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMax, 1000) != nil {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
		}
	})
}
