package nft

import (
	"encoding/binary"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// rawExpr is an expression that google/nftables can't write. It embeds an expr.Any
// that is nil.
type rawExpr interface {
	expr.Any
	// raw returns the name and attributes of the expression (linux/netfilter/nf_tables.h).
	raw() (string, []netlink.Attribute)
}

// Own looks a register up in a set, or map, that belongs to the rule: nft(8) writes its
// elements between braces.
type Own struct {
	expr.Any // none
	Source   uint32
	Dest     uint32 // of a map
	Key      nftables.SetDatatype
	Data     *nftables.SetDatatype // of a map
	Elems    []nftables.SetElement
	id       uint32 // within its transaction
}

func (o *Own) name() string {
	if o.Data != nil {
		return "__map%d"
	}
	return "__set%d"
}

func (o *Own) raw() (string, []netlink.Attribute) {
	as := []netlink.Attribute{{Type: unix.NFTA_LOOKUP_SREG, Data: be32(o.Source)}}
	if o.Data != nil {
		as = append(as, netlink.Attribute{Type: unix.NFTA_LOOKUP_DREG, Data: be32(o.Dest)})
	}
	return "lookup", append(as, netlink.Attribute{Type: unix.NFTA_LOOKUP_SET, Data: zero(o.name())},
		netlink.Attribute{Type: unix.NFTA_LOOKUP_SET_ID, Data: be32(o.id)})
}

// CTOrig loads a property of the tracked connection's original direction into a
// register, or sets it from there. google/nftables has neither the direction of
// a zone nor addresses by their family. (It has addresses of any family, but
// those have no length of their own, and nft(8) up to 1.0.6 aborts over a
// concatenation with one, whatever it was asked.)
type CTOrig struct {
	expr.Any // none
	Key, Reg uint32
	Set      bool
}

func (e CTOrig) raw() (string, []netlink.Attribute) {
	reg := netlink.Attribute{Type: unix.NFTA_CT_DREG, Data: be32(e.Reg)}
	if e.Set {
		reg.Type = unix.NFTA_CT_SREG
	}
	return "ct", []netlink.Attribute{
		{Type: unix.NFTA_CT_KEY, Data: be32(e.Key)},
		reg,
		{Type: unix.NFTA_CT_DIRECTION, Data: []byte{0}}, // IP_CT_DIR_ORIGINAL
	}
}

// CTReply loads something of a connection's reply direction.
type CTReply struct {
	expr.Any // none
	Key, Reg uint32
}

func (e CTReply) raw() (string, []netlink.Attribute) {
	return "ct", []netlink.Attribute{
		{Type: unix.NFTA_CT_KEY, Data: be32(e.Key)},
		{Type: unix.NFTA_CT_DREG, Data: be32(e.Reg)},
		{Type: unix.NFTA_CT_DIRECTION, Data: []byte{1}}, // IP_CT_DIR_REPLY
	}
}

// StoreAddr6 writes an address into the IPv6 header, and corrects the transport protocol's checksum. google/nftables
// leaves that out, because this header has no checksum of its own.
type StoreAddr6 struct {
	expr.Any    // none
	Reg, Offset uint32
}

func (e StoreAddr6) raw() (string, []netlink.Attribute) {
	return "payload", []netlink.Attribute{
		{Type: unix.NFTA_PAYLOAD_SREG, Data: be32(e.Reg)},
		{Type: unix.NFTA_PAYLOAD_BASE, Data: be32(unix.NFT_PAYLOAD_NETWORK_HEADER)},
		{Type: unix.NFTA_PAYLOAD_OFFSET, Data: be32(e.Offset)},
		{Type: unix.NFTA_PAYLOAD_LEN, Data: be32(16)},
		{Type: unix.NFTA_PAYLOAD_CSUM_FLAGS, Data: be32(unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR)},
	}
}

// Forward sends a packet out by the device whose index is in a register. google/nftables lacks it.
type Forward struct {
	expr.Any // none
	Reg      uint32
}

func (e Forward) raw() (string, []netlink.Attribute) {
	return "fwd", []netlink.Attribute{{Type: unix.NFTA_FWD_SREG_DEV, Data: be32(e.Reg)}}
}

// masqPorts is a masquerade to the ports from that in register min to that in
// register max. google/nftables writes either the ports or the flags, and without
// these the kernel ignores the ports.
type masqPorts struct {
	expr.Any // none
	min, max uint32
	random   bool // any port of these, not the sender's own where it is among them and free
}

func (m masqPorts) raw() (string, []netlink.Attribute) {
	flags := uint32(unix.NF_NAT_RANGE_PROTO_SPECIFIED)
	if m.random {
		flags |= unix.NF_NAT_RANGE_PROTO_RANDOM_FULLY
	}
	return "masq", []netlink.Attribute{
		{Type: unix.NFTA_MASQ_FLAGS, Data: be32(flags)},
		{Type: unix.NFTA_MASQ_REG_PROTO_MIN, Data: be32(m.min)},
		{Type: unix.NFTA_MASQ_REG_PROTO_MAX, Data: be32(m.max)},
	}
}

func be32(v uint32) []byte { return binary.BigEndian.AppendUint32(nil, v) }

func zero(s string) []byte { return append([]byte(s), 0) }

// encode returns the body of NFTA_RULE_EXPRESSIONS.
func encode(family nftables.TableFamily, exprs []expr.Any) ([]byte, error) {
	var list []netlink.Attribute
	for _, e := range exprs {
		var b []byte
		var err error
		if r, ok := e.(rawExpr); ok {
			name, as := r.raw()
			if b, err = netlink.MarshalAttributes(as); err == nil {
				b, err = netlink.MarshalAttributes([]netlink.Attribute{
					{Type: unix.NFTA_EXPR_NAME, Data: zero(name)},
					{Type: unix.NLA_F_NESTED | unix.NFTA_EXPR_DATA, Data: b},
				})
			}
		} else {
			b, err = expr.Marshal(byte(family), e)
		}
		if err != nil {
			return nil, fmt.Errorf("expression %T: %w", e, err)
		}
		list = append(list, netlink.Attribute{Type: unix.NLA_F_NESTED | unix.NFTA_LIST_ELEM, Data: b})
	}
	return netlink.MarshalAttributes(list)
}
