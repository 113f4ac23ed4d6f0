package nl

import (
	"encoding/binary"
	"slices"
	"time"
	"unsafe"

	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Socket states (include/net/tcp_states.h), and the layout of struct inet_diag_msg (linux/inet_diag.h).
const (
	tcpEstablished = 1
	tcpSynRecv     = 3

	diagState     = 1
	diagCookie    = 44
	diagRecvQueue = 56
	diagInfo      = 2 // INET_DIAG_INFO, the attribute with struct tcp_info
)

// UnreadConnections returns the cookies of the TCP connections whose first request the program hasn't read:
// they are being opened, or have sent nothing while their data is yet to come or to be read. Connections
// that have been silent for maxIdle are left out. Use it within Do.
func UnreadConnections(maxIdle time.Duration) ([]uint64, error) {
	var all []uint64
	for _, r := range inBothFamilies(unix.IPPROTO_TCP, 1<<tcpEstablished|1<<tcpSynRecv) {
		r.extensions = 1 << (diagInfo - 1)
		cookies, err := listSockets(r, nil, func(msg []byte) uint64 {
			if len(msg) < sizeofDiagMsg || !unread(msg, maxIdle) {
				return 0 // which no socket has
			}
			return binary.NativeEndian.Uint64(msg[diagCookie:])
		})
		if err != nil {
			return nil, err
		}
		all = append(all, cookies...)
	}
	return slices.DeleteFunc(all, func(cookie uint64) bool { return cookie == 0 }), nil
}

// unread reports whether a struct inet_diag_msg describes one of UnreadConnections.
func unread(msg []byte, maxIdle time.Duration) bool {
	if msg[diagState] == tcpSynRecv {
		return true
	}
	info, ok := tcpInfoOf(msg)
	idle := time.Duration(info.Last_data_recv) * time.Millisecond
	return ok && info.Data_segs_out == 0 && idle < maxIdle &&
		(info.Bytes_received == 0 || binary.NativeEndian.Uint32(msg[diagRecvQueue:]) > 0)
}

// tcpInfoOf returns the struct tcp_info that follows a struct inet_diag_msg.
func tcpInfoOf(msg []byte) (info unix.TCPInfo, ok bool) {
	attrs, err := vnl.ParseRouteAttrAsMap(msg[min(len(msg), sizeofDiagMsg):])
	n := copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unix.SizeofTCPInfo), attrs[diagInfo].Value)
	return info, err == nil && n >= int(unsafe.Offsetof(info.Data_segs_out)+unsafe.Sizeof(info.Data_segs_out))
}
