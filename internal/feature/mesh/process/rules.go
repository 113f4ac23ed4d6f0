package process

import (
	"encoding/binary"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// Offsets in a UDP header.
const (
	atSourcePort = 0
	atDestPort   = 2
	atChecksum   = 6
	atPayload    = 8
)

const (
	whyOutside   = "outside-the-mesh" // an address of the mesh on another device
	whyForwarded = "not-forwarded"    // between the mesh and anything but tasks
)

// rules is the mesh's table. Gossip and VXLAN trust the nodes' addresses, so nobody may use these outside of WireGuard.
// kernelPort is 0 unless WireGuard is the kernel's.
func rules(instance string, port, kernelPort uint16) nft.Ruleset {
	r, dev, tasks := nft.Join, reserved.DevMesh, reserved.DevEgress+"*"
	from, to := r(nft.NFProto(false), nft.SAddr(expr.CmpOpEq, spec.MeshPrefix)), r(nft.NFProto(false), nft.DAddr(expr.CmpOpEq, spec.MeshPrefix))
	outside, forwarded := nft.Because(whyOutside, nft.Drop), nft.Because(whyForwarded, nft.Drop)
	stranger := r(nft.IIFNot(dev), nft.IIFNot("lo"), nft.IIFNot(tasks), outside)
	rs := nft.Ruleset{Family: nftables.TableFamilyINet, Name: instance + reserved.TableMesh, Chains: []nft.Chain{
		nft.At(reserved.MeshIn, r(from, stranger), r(to, stranger)),
		nft.At(reserved.MeshOut, r(to, nft.OIFNot(dev), nft.OIFNot("lo"), outside)),
		nft.At(reserved.MeshThrough, r(nft.IIF(dev), nft.OIFNot(tasks), forwarded), r(nft.OIF(dev), nft.IIFNot(tasks), forwarded),
			r(to, nft.OIFNot(dev), outside)),
	}}
	if kernelPort != 0 {
		wireGuard := nft.Of(nft.LoadTransport(1, atPayload, 1), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{mesh.Magic}})
		rs.Chains = append(rs.Chains,
			nft.At(reserved.ToKernel, changePort(r(nft.IIFNot("lo"), wireGuard), atDestPort, port, kernelPort)...),
			nft.At(reserved.FromKernel, changePort(nft.OIFNot("lo"), atSourcePort, kernelPort, port)...))
	}
	return rs
}

// changePort returns rules that replace a port of the UDP packets that match.
func changePort(match nft.Rule, at uint32, from, to uint16) []nft.Rule {
	is := func(at uint32, value uint16) nft.Rule {
		return nft.Of(nft.LoadTransport(1, at, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.BigEndian.AppendUint16(nil, value)})
	}
	change := func(sum expr.PayloadCsumType, sumAt uint32) nft.Rule {
		return nft.Join(nft.Of(&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, to)},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: at, Len: 2,
				CsumType: sum, CsumOffset: sumAt}), nft.Accept)
	}
	match = nft.Join(nft.L4Proto(unix.IPPROTO_UDP), is(at, from), match)
	return []nft.Rule{
		nft.Join(match, is(atChecksum, 0), change(expr.CsumTypeNone, 0)), // 0 means none, and must stay
		nft.Join(match, change(expr.CsumTypeInet, atChecksum)),
	}
}
