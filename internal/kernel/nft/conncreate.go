package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// IPSConfirmed is the status of a connection whose first packet has passed all rules.
const IPSConfirmed = 1 << 3

// From linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h and nf_conntrack_tcp.h.
const (
	ctaNATSrc, ctaNATDst      = 6, 13
	ctaNATAddr, ctaNATAddr6   = 1, 4
	ctaNATProto               = 3
	ctaNATPortMin             = 1
	ctaSCTPTag, ctaSCTPTagRev = 2, 3
	ipsSeenReply              = 1 << 1
	tcpLiberal                = 0x08 // packets outside of the window are valid
)

// Create makes the entry of an open connection in the calling thread's namespace. Conntrack translates its packets
// to fit c.Reply, and keeps it for the given time unless a packet comes.
func (c Conn) Create(left time.Duration) error {
	family := uint8(unix.AF_INET6)
	if c.Orig.Src.Addr().Is4() {
		family = unix.AF_INET
	}
	attrs := []*vnl.RtAttr{
		tupleAttr(vnl.CTA_TUPLE_ORIG, c.Proto, c.Orig.Src, c.Orig.Dst),
		tupleAttr(vnl.CTA_TUPLE_REPLY, c.Proto, c.Orig.Dst, c.Orig.Src),
		vnl.NewRtAttr(vnl.CTA_TIMEOUT, be32(uint32(left/time.Second))),
		vnl.NewRtAttr(vnl.CTA_MARK, be32(c.Mark)),
		natAttr(ctaNATDst, c.Reply.Src),
		natAttr(ctaNATSrc, c.Reply.Dst),
	}
	info := nested(vnl.CTA_PROTOINFO)
	switch c.Proto {
	case unix.IPPROTO_TCP:
		tcp := info.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_PROTOINFO_TCP, nil)
		tcp.AddRtAttr(ctaState, []byte{vnl.TCP_CONNTRACK_ESTABLISHED})
		tcp.AddRtAttr(vnl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, []byte{tcpLiberal, tcpLiberal})
		tcp.AddRtAttr(vnl.CTA_PROTOINFO_TCP_FLAGS_REPLY, []byte{tcpLiberal, tcpLiberal})
		attrs = append(attrs, info)
	case unix.IPPROTO_SCTP: // conntrack learns the tags from the next heartbeat
		sctp := info.AddRtAttr(unix.NLA_F_NESTED|ctaProtoInfoSCTP, nil)
		sctp.AddRtAttr(ctaState, []byte{sctpEstablished})
		sctp.AddRtAttr(ctaSCTPTag, be32(0))
		sctp.AddRtAttr(ctaSCTPTagRev, be32(0))
		attrs = append(attrs, info)
	}
	seen := uint32(ipsSeenReply | ipsAssured)
	if c.Proto == unix.IPPROTO_UDP {
		seen = ipsSeenReply // a full table may drop it: most flows have ended
	}
	var err error
	for _, confirmed := range []uint32{IPSConfirmed, 0} { // a kernel takes only one of the two
		status := vnl.NewRtAttr(vnl.CTA_STATUS, be32(confirmed|seen))
		_, err = Request(family, unix.NFNL_SUBSYS_CTNETLINK, vnl.IPCTNL_MSG_CT_NEW,
			unix.NLM_F_ACK|unix.NLM_F_CREATE|unix.NLM_F_EXCL, append(attrs, status)...)
		if !errors.Is(err, unix.EBUSY) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("create the conntrack entry from %s to %s: %w", c.Orig.Src, c.Orig.Dst, err)
	}
	return nil
}

func nested(kind int) *vnl.RtAttr { return vnl.NewRtAttr(unix.NLA_F_NESTED|kind, nil) }

func portBytes(a netip.AddrPort) []byte { return binary.BigEndian.AppendUint16(nil, a.Port()) }

func tupleAttr(kind int, proto uint8, src, dst netip.AddrPort) *vnl.RtAttr {
	from, to := vnl.CTA_IP_V6_SRC, vnl.CTA_IP_V6_DST
	if src.Addr().Is4() {
		from, to = vnl.CTA_IP_V4_SRC, vnl.CTA_IP_V4_DST
	}
	out := nested(kind)
	addrs := out.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_TUPLE_IP, nil)
	addrs.AddRtAttr(from, src.Addr().AsSlice())
	addrs.AddRtAttr(to, dst.Addr().AsSlice())
	ports := out.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_TUPLE_PROTO, nil)
	ports.AddRtAttr(vnl.CTA_PROTO_NUM, []byte{proto})
	ports.AddRtAttr(vnl.CTA_PROTO_SRC_PORT, portBytes(src))
	ports.AddRtAttr(vnl.CTA_PROTO_DST_PORT, portBytes(dst))
	return out
}

func natAttr(kind int, to netip.AddrPort) *vnl.RtAttr {
	addr := ctaNATAddr6
	if to.Addr().Is4() {
		addr = ctaNATAddr
	}
	out := nested(kind)
	out.AddRtAttr(addr, to.Addr().AsSlice())
	out.AddRtAttr(unix.NLA_F_NESTED|ctaNATProto, nil).AddRtAttr(ctaNATPortMin, portBytes(to))
	return out
}
