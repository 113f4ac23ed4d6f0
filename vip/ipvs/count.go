package ipvs

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/vip"
)

// getInfo is IP_VS_SO_GET_INFO of linux/ip_vs.h. It returns three numbers of 32 bits, and the last counts the
// services of IPv4.
const getInfo = 64 + 1024 + 64 + 1

// lost reports whether the namespace has fewer IPVS services than were read, as after 'ipvsadm -C'.
func lost(have vip.Network) (bool, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false, fmt.Errorf("count IPVS services: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	info, err := unix.GetsockoptIPMreqn(fd, unix.IPPROTO_IP, getInfo) // it has the same layout
	if err != nil {
		return false, fmt.Errorf("count IPVS services: %w", err)
	}
	var read int32
	for i := range have.Servers {
		if s := &have.Servers[i]; s.VIP.Is4() && s.Fault == "" {
			read++
		}
	}
	return info.Ifindex < read, nil
}
