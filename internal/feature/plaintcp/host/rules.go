package host

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// outerMap has each outer connection as it arrives. Its values are all the same device. A rule that named the device
// would make a saved copy of the host's rules fail to load at the next boot.
const outerMap = "outer"

// rules is the host's table:
//
//	table netdev INSTANCE-plain-tcp {
//	  chain from-eth0 { meta l4proto tcp fwd to ip saddr . ip daddr . tcp sport . tcp dport map @outer }
//	}
func rules(table string, cards []card, v6 bool) nft.Ruleset {
	addr, ether := nft.AddrType(v6), uint16(unix.ETH_P_IP)
	if v6 {
		ether = unix.ETH_P_IPV6
	}
	const first = unix.NFT_REG32_00
	ports := first + addr.Bytes/2
	forward := nft.Join(
		nft.Of(&expr.Meta{Key: expr.MetaKeyPROTOCOL, Register: 1}, &expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, ether)}),
		nft.L4Proto(unix.IPPROTO_TCP),
		nft.Of(nft.LoadSrc(v6, first), nft.LoadDst(v6, first+addr.Bytes/4), nft.LoadTransport(ports, 0, 2), nft.LoadTransport(ports+1, 2, 2),
			&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: outerMap}, nft.Forward{Reg: first}))
	rs := nft.Ruleset{Family: nftables.TableFamilyNetdev, Name: table, Sets: []nft.Set{{
		Name: outerMap, Key: nftables.MustConcatSetType(addr, addr, nftables.TypeInetService, nftables.TypeInetService), Data: &nftables.TypeIFIndex,
	}}}
	for _, c := range cards {
		chain := nft.At(reserved.Outer, forward)
		chain.Name, chain.Device = strings.Replace(chain.Name, "*", c.name, 1), c.name
		rs.Chains = append(rs.Chains, chain)
	}
	return rs
}

// element is that of an outer connection in outerMap.
func element(remote, local netip.AddrPort, device int) nftables.SetElement {
	port := func(a netip.AddrPort) []byte { return binary.BigEndian.AppendUint32(nil, uint32(a.Port())<<16) }
	return nftables.SetElement{
		Key: slices.Concat(remote.Addr().AsSlice(), local.Addr().AsSlice(), port(remote), port(local)),
		Val: binary.NativeEndian.AppendUint32(nil, uint32(device)),
	}
}
