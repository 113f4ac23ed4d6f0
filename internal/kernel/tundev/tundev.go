// Package tundev passes batches of packets between a TUN device and wireguard-go. Encrypted networks and the mesh share it.
package tundev

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/shoalnet/shoal/internal/kernel/shed"
)

const (
	// full is less than the bytes of a packet that fills any MTU. Shorter packets are seldom followed by more.
	full = 500
	// Where the protocol is in a packet of IPv4 and of IPv6.
	protoAt4, protoAt6 = 9, 6
)

// Batches is a TUN device that reads and writes as many packets at once as it safely can.
type Batches struct {
	tun.Device
	joinsUDP bool
	exit     *shed.Exit
}

// New returns the Batches of a device.
func New(d tun.Device) Batches { return Batches{d, takesJoinedVXLAN(), new(shed.Exit)} }

// takesJoinedVXLAN reports whether the kernel splits joined datagrams before VXLAN's socket.
var takesJoinedVXLAN = sync.OnceValue(func() bool {
	var u unix.Utsname
	return unix.Uname(&u) == nil && splitsForTunnels(unix.ByteSliceToString(u.Release[:]))
})

// splitsForTunnels is takesJoinedVXLAN for a release of Linux. Before 6.9, a tunnel takes them for one datagram.
func splitsForTunnels(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 6 || major == 6 && minor >= 9)
}

// Read returns the packets that are waiting, not only the first. The kernel splits VXLAN before the device, and single
// packets would each cost a call to send them and one to receive them.
func (b Batches) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n, err := b.Device.Read(bufs, sizes, offset)
	// Half of the buffers hold the pieces of any one read.
	for err == nil && n > 0 && n < len(bufs)/2 && sizes[n-1] > full && b.waiting() {
		var more int
		more, err = b.Device.Read(bufs[n:], sizes[n:], offset)
		n += more
	}
	shed.Stamp(bufs[:max(n, 0)], time.Now())
	return n, err
}

func (b Batches) waiting() (yes bool) {
	raw, err := b.File().SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails if the file is closed
		fds := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds[:], 0)
		yes = err == nil && n > 0
	})
	return yes
}

// Write lets the library join packets of one flow. It joins datagrams only if the kernel can take that.
func (b Batches) Write(bufs [][]byte, offset int) (total int, first error) {
	bufs = b.exit.Thin(bufs, time.Now())
	if b.joinsUDP {
		return b.Device.Write(bufs, offset)
	}
	for len(bufs) > 0 {
		count := 1
		for count < len(bufs) && !isUDP(bufs[0][offset:]) && !isUDP(bufs[count][offset:]) {
			count++
		}
		n, err := b.Device.Write(bufs[:count], offset)
		total, first, bufs = total+n, cmp.Or(first, err), bufs[count:]
	}
	return total, first
}

func isUDP(packet []byte) bool {
	if len(packet) <= protoAt4 {
		return false
	}
	if packet[0]>>4 == 6 {
		return packet[protoAt6] == unix.IPPROTO_UDP
	}
	return packet[protoAt4] == unix.IPPROTO_UDP
}
