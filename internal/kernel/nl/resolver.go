package nl

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
)

// dockerResolver is the address of Docker's name server in a container, and of Shoal's.
var dockerResolver = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// DockerResolver returns Docker's name server in a container's namespace, in which Shoal's has the port ours. It
// returns an invalid address if the namespace has no more interfaces than Shoal's ifaces.
func DockerResolver(netns string, ours uint16, ifaces int) (server netip.AddrPort) {
	_ = Do(netns, func() error { // a container that is gone has none
		all, err := net.Interfaces()
		for _, i := range all {
			if i.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp {
				ifaces--
			}
		}
		if ifaces >= 0 {
			return err
		}
		sockets, err := os.ReadFile("/proc/thread-self/net/udp")
		server = otherResolver(string(sockets), ours)
		return err
	})
	return server
}

// otherResolver finds an unconnected socket at dockerResolver in /proc/net/udp (proc_net(5)).
func otherResolver(sockets string, ours uint16) netip.AddrPort {
	for line := range strings.Lines(sockets) {
		var slot, addr, peer uint32
		var port uint16
		_, err := fmt.Sscanf(line, "%d: %x:%x %x:", &slot, &addr, &port, &peer)
		if err == nil && addr == binary.NativeEndian.Uint32(dockerResolver.AsSlice()) && peer == 0 && port != ours {
			return netip.AddrPortFrom(dockerResolver, port)
		}
	}
	return netip.AddrPort{}
}
