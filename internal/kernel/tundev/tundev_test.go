package tundev

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/shoalnet/shoal/internal/kernel/shed"
)

// writes notes the size of each batch.
type writes struct {
	tun.Device
	sizes []int
}

func (w *writes) Write(bufs [][]byte, _ int) (int, error) {
	w.sizes = append(w.sizes, len(bufs))
	return len(bufs), nil
}

func TestOlderKernelsGetNoJoinedDatagrams(t *testing.T) {
	const offset = 16
	packet := func(version, protoAt int, proto byte) []byte {
		p := make([]byte, offset+60)
		p[offset], p[offset+protoAt] = byte(version<<4), proto
		return p
	}
	udp, udp6, tcp, tcp6 := packet(4, 9, unix.IPPROTO_UDP), packet(6, 6, unix.IPPROTO_UDP), packet(4, 9, unix.IPPROTO_TCP), packet(6, 6, unix.IPPROTO_TCP)
	all := [][]byte{tcp6, tcp6, tcp, udp, udp, udp6, udp6, tcp6, make([]byte, offset)}
	for release, want := range map[string][]int{
		"6.8.0-45-generic": {3, 1, 1, 1, 1, 2}, "5.15.0": {3, 1, 1, 1, 1, 2}, "odd": {3, 1, 1, 1, 1, 2}, "6.12.1+deb12-amd64": {9}, "7.0.0": {9},
	} {
		var device writes
		n, err := Batches{&device, splitsForTunnels(release), new(shed.Exit)}.Write(all, offset)
		if n != len(all) || err != nil || !slices.Equal(device.sizes, want) {
			t.Errorf("Linux %s: %d packets in batches of %v, with error %v; want batches of %v", release, n, device.sizes, err, want)
		}
	}
}
