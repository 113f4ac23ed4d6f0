package nl

import (
	"encoding/binary"
	"errors"
	"os"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Addresses and routes come in tens of thousands. So they are read without the library, which allocates several
// times for each, and can't have the kernel select addresses.

var buffers = sync.Pool{New: func() any { return new([1 << 16]byte) }}

// request sends a request of rtnetlink in the namespace of the calling thread. It calls fn with the body of each
// answer, which is valid only during the call. Kernels before 4.20 ignore what a dump asks them to select.
func request(typ, flags uint16, body []byte, fn func([]byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_GET_STRICT_CHK, 1)
	msg := binary.NativeEndian.AppendUint32(nil, uint32(unix.SizeofNlMsghdr+len(body)))
	msg = binary.NativeEndian.AppendUint16(binary.NativeEndian.AppendUint16(msg, typ), unix.NLM_F_REQUEST|flags)
	msg = append(append(msg, make([]byte, 8)...), body...)
	if err := unix.Sendto(fd, msg, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return os.NewSyscallError("sendto", err)
	}
	buf := buffers.Get().(*[1 << 16]byte)
	defer buffers.Put(buf)
	var interrupted error
	for {
		// The kernel makes each part of the answer while the one before is read, so this never waits.
		n, _, err := unix.Recvfrom(fd, buf[:], unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return os.NewSyscallError("recvfrom", err)
		}
		for b := buf[:n]; len(b) >= unix.SizeofNlMsghdr; {
			size := int(binary.NativeEndian.Uint32(b))
			if size < unix.SizeofNlMsghdr || size > len(b) {
				return unix.EBADMSG
			}
			if binary.NativeEndian.Uint16(b[6:])&unix.NLM_F_DUMP_INTR != 0 {
				interrupted = netlink.ErrDumpInterrupted
			}
			answer := b[unix.SizeofNlMsghdr:size]
			if typ := binary.NativeEndian.Uint16(b[4:]); typ == unix.NLMSG_DONE || typ == unix.NLMSG_ERROR {
				if code := int32(u32(answer)); code < 0 {
					return unix.Errno(-code)
				}
				return interrupted
			}
			fn(answer)
			b = b[min(len(b), (size+3)&^3):]
		}
	}
}

// u32 reads a number of 32 bits; 0 if b is too short.
func u32(b []byte) uint32 {
	if len(b) < 4 {
		return 0
	}
	return binary.NativeEndian.Uint32(b)
}

// appendAttr appends an attribute whose length is a multiple of four.
func appendAttr(b []byte, typ uint16, value []byte) []byte {
	b = binary.NativeEndian.AppendUint16(b, uint16(unix.SizeofNlAttr+len(value)))
	return append(binary.NativeEndian.AppendUint16(b, typ), value...)
}

// eachAttr calls fn for each attribute.
func eachAttr(b []byte, fn func(typ uint16, value []byte)) {
	for len(b) >= unix.SizeofNlAttr {
		size := int(binary.NativeEndian.Uint16(b))
		if size < unix.SizeofNlAttr || size > len(b) {
			return
		}
		fn(binary.NativeEndian.Uint16(b[2:])&nlaTypeMask, b[unix.SizeofNlAttr:size])
		b = b[min(len(b), (size+3)&^3):]
	}
}
