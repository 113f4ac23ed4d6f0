package nft

import (
	"encoding/binary"
	"net"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
)

// name returns the name of a set for one IP version.
func name(set string, v6 bool) string {
	if v6 {
		return set + "-6"
	}
	return set
}

// compare compares register 1.
func compare(op expr.CmpOp, data ...byte) expr.Any { return &expr.Cmp{Op: op, Register: 1, Data: data} }

func meta(key expr.MetaKey, op expr.CmpOp, data ...byte) nft.Rule {
	return nft.Of(&expr.Meta{Key: key, Register: 1}, compare(op, data...))
}

// etherType returns the EtherType of an IP version.
func etherType(v6 bool) []byte {
	if v6 {
		return binary.BigEndian.AppendUint16(nil, unix.ETH_P_IPV6)
	}
	return binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP)
}

// protocol compares a frame's EtherType with that of an IP version.
func protocol(op expr.CmpOp, v6 bool) nft.Rule {
	return meta(expr.MetaKeyPROTOCOL, op, etherType(v6)...)
}

// is matches the frames of an IP version.
func is(v6 bool) nft.Rule { return protocol(expr.CmpOpEq, v6) }

// notFrom matches what hasn't come by a device.
func notFrom(index uint32) nft.Rule {
	return meta(expr.MetaKeyIIF, expr.CmpOpNeq, binary.NativeEndian.AppendUint32(nil, index)...)
}

// laterFragment matches fragments with an offset.
func laterFragment(v6 bool) nft.Rule {
	var load expr.Any = &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 6, Len: 2}
	mask := []byte{0x1f, 0xff}
	if v6 {
		load, mask = &expr.Exthdr{DestRegister: 1, Type: ip6Fragment, Offset: 2, Len: 2}, []byte{0xff, 0xf8}
	}
	return nft.Of(load, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 2, Mask: mask, Xor: []byte{0, 0}},
		compare(expr.CmpOpNeq, 0, 0))
}

// follow continues in the chain that a map has for the destination, if any.
func follow(m string, v6 bool) nft.Rule {
	return nft.Of(nft.LoadDst(v6, 1), &expr.Lookup{SourceRegister: 1, IsDestRegSet: true, SetName: name(m, v6)})
}

// setMAC writes an address into the Ethernet header.
func setMAC(offset uint32, mac net.HardwareAddr) nft.Rule {
	return nft.Of(&expr.Immediate{Register: 1, Data: mac}, &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: offset, Len: 6,
	})
}

// dup sends a copy of the frame by a device.
func dup(index uint32) nft.Rule {
	return nft.Of(&expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, index)},
		&expr.Dup{RegDev: 1, IsRegDevSet: true})
}
