package tc

import (
	"encoding/binary"
	"errors"
	"net/netip"

	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
)

// ends are those of a TCP connection, with the ports as they are in packets.
type ends struct {
	src, dst     netip.Addr
	sport, dport [2]byte
}

func (f ends) reversed() ends { return ends{f.dst, f.src, f.dport, f.sport} }

// Bits of an entry's status (linux/netfilter/nf_conntrack_common.h).
const (
	ipsSeenReply = 1 << 1
	ipsAssured   = 1 << 2
	ipsConfirmed = 1 << 3
)

// track adds an entry for a TCP connection, in place of an earlier one with the same ports.
// netlink.ConntrackCreate can't set the status, without which a full table drops the entry.
func track(f ends, state uint8, seconds uint32) error {
	family := uint8(unix.AF_INET)
	if f.src.Is6() {
		family = unix.AF_INET6
	}
	request := func(kind, flags int, attrs ...*vnl.RtAttr) error {
		_, err := nft.Request(family, unix.NFNL_SUBSYS_CTNETLINK, kind, flags|unix.NLM_F_ACK, attrs...)
		return err
	}
	// By its replies, which also finds one that NAT has led to these ports.
	if err := request(vnl.IPCTNL_MSG_CT_DELETE, 0, f.reversed().tuple(vnl.CTA_TUPLE_REPLY)); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	status := uint32(ipsSeenReply | ipsConfirmed)
	if state != vnl.TCP_CONNTRACK_SYN_RECV {
		status |= ipsAssured
	}
	info := vnl.NewRtAttr(unix.NLA_F_NESTED|vnl.CTA_PROTOINFO, nil)
	info.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_PROTOINFO_TCP, nil).AddRtAttr(vnl.CTA_PROTOINFO_TCP_STATE, []byte{state})
	err := request(vnl.IPCTNL_MSG_CT_NEW, unix.NLM_F_CREATE|unix.NLM_F_EXCL,
		f.tuple(vnl.CTA_TUPLE_ORIG), f.reversed().tuple(vnl.CTA_TUPLE_REPLY), info,
		vnl.NewRtAttr(vnl.CTA_STATUS, binary.BigEndian.AppendUint32(nil, status)),
		vnl.NewRtAttr(vnl.CTA_TIMEOUT, binary.BigEndian.AppendUint32(nil, seconds)))
	if errors.Is(err, unix.EEXIST) {
		return nil // a packet has just met the rules
	}
	return err
}

func (f ends) tuple(kind int) *vnl.RtAttr {
	t := vnl.NewRtAttr(unix.NLA_F_NESTED|kind, nil)
	ip := t.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_TUPLE_IP, nil)
	src, dst := vnl.CTA_IP_V4_SRC, vnl.CTA_IP_V4_DST
	if f.src.Is6() {
		src, dst = vnl.CTA_IP_V6_SRC, vnl.CTA_IP_V6_DST
	}
	ip.AddRtAttr(src, f.src.AsSlice())
	ip.AddRtAttr(dst, f.dst.AsSlice())
	ports := t.AddRtAttr(unix.NLA_F_NESTED|vnl.CTA_TUPLE_PROTO, nil)
	ports.AddRtAttr(vnl.CTA_PROTO_NUM, []byte{unix.IPPROTO_TCP})
	ports.AddRtAttr(vnl.CTA_PROTO_SRC_PORT, f.sport[:])
	ports.AddRtAttr(vnl.CTA_PROTO_DST_PORT, f.dport[:])
	return t
}
