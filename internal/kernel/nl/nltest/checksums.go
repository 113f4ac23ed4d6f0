package nltest

import (
	"fmt"
	"net"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// RealChecksums has all devices of a namespace compute the checksums of what they send. Behind a veth pair nobody
// verifies them otherwise, and a rule that spoils one goes unnoticed.
func RealChecksums(netns string) error {
	return nl.Do(netns, func() error {
		devices, err := net.Interfaces()
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Close(fd) }()
		for _, d := range devices {
			if d.Flags&net.FlagLoopback != 0 {
				continue
			}
			request := struct { // struct ifreq, with a struct ethtool_value
				name [unix.IFNAMSIZ]byte
				data *[2]uint32
				_    [16]byte
			}{data: &[2]uint32{unix.ETHTOOL_STXCSUM, 0}}
			copy(request.name[:], d.Name)
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
				return fmt.Errorf("switch off the checksum offload of %s in %s: %w", d.Name, netns, errno)
			}
		}
		return nil
	})
}
