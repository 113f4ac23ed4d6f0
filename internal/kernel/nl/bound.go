package nl

import (
	"errors"
	"io"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// BoundSocket is a socket that accepts connections, or datagrams of any sender.
type BoundSocket struct {
	At     netip.AddrPort
	V6Only bool // it takes no IPv4, although it is at ::
	Client bool // it is UDP at a port that the kernel chooses for clients
}

const (
	sizeofDiagMsg = diagInode + 4 // struct inet_diag_msg, which its attributes follow
	diagV6Only    = 11            // INET_DIAG_SKV6ONLY
)

// Bound lists the sockets of the calling thread's namespace that accept traffic of a protocol
// (IPPROTO_TCP, IPPROTO_UDP or IPPROTO_SCTP). Without inet_diag, and for SCTP, V6Only is never set.
func Bound(protocol byte) (out []BoundSocket, err error) {
	rs, files, state := tcpListening, []string{"tcp", "tcp6"}, "0A"
	switch protocol {
	case unix.IPPROTO_TCP:
	case unix.IPPROTO_UDP:
		rs, files, state = udpBound, []string{"udp", "udp6"}, "07"
	case unix.IPPROTO_SCTP:
		return boundByProc("sctp/eps", func(r io.Reader) ([]netip.AddrPort, error) {
			all, err := sctpEndpoints(r)
			return slices.Concat(all...), err
		})
	default:
		return nil, errors.ErrUnsupported
	}
	for i, r := range rs {
		some, err := listSockets(r, nil, diagBound)
		if errors.Is(err, errors.ErrUnsupported) {
			some, err = boundByProc(files[i], func(r io.Reader) ([]netip.AddrPort, error) { return procSources(r, state) })
		}
		if err != nil {
			return nil, err
		}
		out = append(out, some...)
	}
	if protocol == unix.IPPROTO_UDP {
		first, last := clientPorts()
		for i, s := range out {
			out[i].Client = first <= s.At.Port() && s.At.Port() <= last
		}
	}
	return out, nil
}

func diagBound(msg []byte) BoundSocket {
	s := BoundSocket{At: diagSource(msg)}
	attrs, _ := vnl.ParseRouteAttr(msg[min(len(msg), sizeofDiagMsg):]) // without them, the address is all that is known
	for _, a := range attrs {
		s.V6Only = s.V6Only || a.Attr.Type == diagV6Only && len(a.Value) > 0 && a.Value[0] != 0
	}
	return s
}

func boundByProc(file string, read func(io.Reader) ([]netip.AddrPort, error)) ([]BoundSocket, error) {
	as, err := procFile(file, read)
	out := make([]BoundSocket, len(as))
	for i, a := range as {
		out[i].At = a
	}
	return out, err
}
