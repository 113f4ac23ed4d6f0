package nl

import (
	"errors"

	"golang.org/x/sys/unix"
)

// DeviceWatch tells whether the devices or addresses of one namespace have changed. The zero value is ready, and is
// for the namespace of its first caller. It is for one goroutine at a time.
type DeviceWatch struct{ s *socket }

// Changed reports whether something may have changed since the last call.
func (w *DeviceWatch) Changed() bool {
	if w.s == nil {
		w.s, _ = listen(unix.NETLINK_ROUTE, []int{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR})
		if w.s != nil { // otherwise the next call tries again
			_ = unix.SetsockoptInt(w.s.fd, unix.SOL_NETLINK, unix.NETLINK_LISTEN_ALL_NSID, 0)
		}
		return true
	}
	var b [1]byte // the rest of a notice is dropped
	for changed := false; ; changed = true {
		if _, _, err := unix.Recvfrom(w.s.fd, b[:], unix.MSG_DONTWAIT); err != nil && !errors.Is(err, unix.ENOBUFS) {
			return changed || !errors.Is(err, unix.EAGAIN)
		}
	}
}

// Close closes the socket.
func (w *DeviceWatch) Close() {
	if w.s != nil {
		_ = w.s.f.Close()
		w.s = nil
	}
}
