package wireguard

import (
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"

	"github.com/shoalnet/shoal/internal/kernel/shed"
)

// sheddingBind is wireguard-go's own UDP sockets, which drop the packets of floods while the process is far behind.
type sheddingBind struct {
	conn.Bind
	exit shed.Exit
}

func (b *sheddingBind) Send(packets [][]byte, to conn.Endpoint) error {
	packets = b.exit.Thin(packets, time.Now())
	if len(packets) == 0 {
		return nil
	}
	return b.Bind.Send(packets, to)
}

func (b *sheddingBind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	receivers, port, err := b.Bind.Open(port)
	sockets := socketsAt(port)
	for i := range receivers {
		receivers[i] = shedding(receivers[i], sockets)
	}
	return receivers, port, err
}

// shedding wraps the reader of one of the sockets. Its packets show which one that is.
func shedding(receive conn.ReceiveFunc, sockets map[bool]uintptr) conn.ReceiveFunc {
	v6 := false
	shedder := shed.New(func() int { return shed.Waiting(sockets[v6]) })
	return func(bufs [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
		n, err := receive(bufs, sizes, from)
		for i := range n {
			sender, ok := from[i].(*conn.StdNetEndpoint)
			if !ok || sizes[i] == 0 {
				continue
			}
			v6 = sender.Addr().Is6()
			if !shedder.Admit(shed.Flow{From: sender.AddrPort, Size: sizes[i]}) {
				sizes[i] = 0
			}
		}
		now := time.Now()
		shed.Stamp(bufs[:n], now)
		shedder.Look(now)
		return n, err
	}
}

// socketsAt returns this process's sockets with a port, by whether they are of IPv6. The library doesn't show them.
func socketsAt(port uint16) map[bool]uintptr {
	sockets := map[bool]uintptr{}
	files, _ := os.ReadDir("/proc/self/fd") // without them, no packet is skipped
	for _, f := range files {
		fd, _ := strconv.Atoi(f.Name())
		switch addr, _ := unix.Getsockname(fd); addr := addr.(type) {
		case *unix.SockaddrInet4:
			if addr.Port == int(port) {
				sockets[false] = uintptr(fd)
			}
		case *unix.SockaddrInet6:
			if addr.Port == int(port) {
				sockets[true] = uintptr(fd)
			}
		}
	}
	return sockets
}
