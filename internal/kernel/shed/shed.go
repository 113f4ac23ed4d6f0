// Package shed keeps a flood from delaying all other packets in a process of WireGuard that lacks CPU time.
//
// A socket's reader that is far behind skips most packets of the busiest flows, which is cheaper than decrypting them. The packets
// are encrypted, so a flow is their addresses and their length. That tells most floods from the pings of the same node.
// The queues inside of wireguard-go have their own rule: see Exit.
package shed

import (
	"net/netip"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// A reader is behind if more waits than it has read in a window, at the ends of so many windows in a row.
	// A single stall costs no packet.
	window, behindAfter = 200 * time.Millisecond, 2
	// overhead is about what the kernel charges a socket for a packet, beside its bytes.
	overhead = 700
	// A reader has caught up when so few bytes wait. It looks after so many packets.
	caughtUp, lookEvery = 128 << 10, 64
	// allowance is how many packets of each flow pass in a window, for up to maxFlows flows.
	allowance, maxFlows = 8, 1024
	// remembered is how long a Shedder counts as overloaded after it has last been behind.
	remembered = 10 * time.Second
)

// Flow is what packets of one kind have in common.
type Flow struct {
	From netip.AddrPort
	To   netip.Addr
	Size int
}

// Shedder watches one socket. Only its reader may call Look and Admit.
type Shedder struct {
	waiting func() int // bytes

	began   time.Time // the window
	read    int       // bytes in the window, with their overhead
	behind  int       // windows in a row
	skipped int       // packets since the last look
	passed  map[Flow]int

	last atomic.Pointer[time.Time] // when it was last behind
}

// New returns a Shedder for a socket in which so many bytes wait.
func New(waiting func() int) *Shedder { return &Shedder{waiting: waiting, passed: map[Flow]int{}} }

// Waiting returns the memory of the packets that wait in a socket, or 0 if that is unknown.
func Waiting(fd uintptr) int {
	var info [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(info))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return 0
	}
	return int(info[unix.SK_MEMINFO_RMEM_ALLOC])
}

// Look is to be called after each read of the socket.
func (s *Shedder) Look(now time.Time) {
	if s.skipped >= lookEvery {
		s.skipped = 0
		if s.waiting() < caughtUp {
			s.behind, s.began, s.read = behindAfter-1, now, 0
		}
	}
	passed := now.Sub(s.began)
	if passed < window {
		return
	}
	carries := int(float64(s.read) * float64(window) / float64(passed))
	if s.behind >= behindAfter {
		carries = 0 // skipping is fast, and says nothing of what the reader can handle
	}
	if s.waiting() > max(carries, caughtUp) {
		s.behind++
	} else {
		s.behind = 0
	}
	if s.behind >= behindAfter {
		s.last.Store(new(now))
	}
	s.began, s.read = now, 0
	clear(s.passed)
}

// Admit reports whether the reader should handle a packet.
func (s *Shedder) Admit(f Flow) bool {
	s.read += f.Size + overhead
	if s.behind < behindAfter {
		return true
	}
	count, known := s.passed[f]
	if count >= allowance || !known && len(s.passed) >= maxFlows {
		s.skipped++
		return false
	}
	s.passed[f]++
	return true
}

// Overloaded reports whether the reader has lately been behind. It may be called from any goroutine.
func (s *Shedder) Overloaded(now time.Time) bool {
	last := s.last.Load()
	return last != nil && now.Sub(*last) < remembered
}
