package attached

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/shoalnet/shoal/internal/nl"
)

// dockerResolver is the address of Docker's name server in a container, and of Shoal's.
var dockerResolver = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// OwnerResolver implements runtime.Attacher. Docker's name server has a UDP port that the kernel
// chose, and a new one after each restart of the Engine.
func (r *Runtime) OwnerResolver(id string, ifaces int) (server netip.AddrPort) {
	r.mu.Lock()
	e := r.all[id]
	if e == nil || e.Status.Sandbox.Netns == "" {
		r.mu.Unlock()
		return server
	}
	box := e.Status.Sandbox
	r.mu.Unlock()
	_ = nl.Do(box.Netns, func() error { // a container that is gone has none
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
		server = otherResolver(string(sockets), box.DNSPort)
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
