package nl

import (
	"encoding/binary"
	"net/netip"
)

// Listener is a TCP socket that listens.
type Listener struct {
	At    netip.AddrPort
	Inode uint32
}

// diagInode is where a struct inet_diag_msg has the inode: after the socket's ID, its timer, two
// queues and its user.
const diagInode = 4 + sizeofSockID + 4*4

// Listeners lists those of the calling thread's namespace. Its cost doesn't grow with the machine's
// connections. The error is errors.ErrUnsupported if the kernel has no inet_diag.
func Listeners() ([]Listener, error) {
	var out []Listener
	for _, r := range tcpListening {
		ls, err := listSockets(r, nil, func(msg []byte) Listener {
			if len(msg) < diagInode+4 {
				return Listener{}
			}
			return Listener{diagSource(msg), binary.NativeEndian.Uint32(msg[diagInode:])}
		})
		if err != nil {
			return nil, err
		}
		out = append(out, ls...)
	}
	return out, nil
}
