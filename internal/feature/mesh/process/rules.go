package process

import (
	"encoding/binary"
	"net/netip"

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
	whyHost      = "host-program"     // from another node's task to a program of this host
)

// tableOf is what the mesh's table depends on.
type tableOf struct {
	self       mesh.Self
	set        mesh.Settings
	kernelPort uint16 // 0 unless WireGuard is the kernel's
}

// rules is the mesh's table. Gossip and VXLAN trust the nodes' addresses, so nobody may use these outside of WireGuard.
func (t tableOf) rules(instance string) nft.Ruleset {
	port, kernelPort := t.self.Port, t.kernelPort
	r, dev, tasks := nft.Join, reserved.DevMesh, reserved.DevEgress+"*"
	from, to := r(nft.NFProto(false), nft.SAddr(expr.CmpOpEq, spec.MeshPrefix)), r(nft.NFProto(false), nft.DAddr(expr.CmpOpEq, spec.MeshPrefix))
	outside, forwarded := nft.Because(whyOutside, nft.Drop), nft.Because(whyForwarded, nft.Drop)
	stranger := r(nft.IIFNot(dev), nft.IIFNot("lo"), nft.IIFNot(tasks), outside)
	// WireGuard's own packets are nearly all that the input sees, so the first rule lets them skip the others.
	unrelated := r(nft.NFProto(false), nft.SAddr(expr.CmpOpNeq, spec.MeshPrefix), nft.DAddr(expr.CmpOpNeq, spec.MeshPrefix), nft.Accept)
	rs := nft.Ruleset{Family: nftables.TableFamilyINet, Name: instance + reserved.TableMesh, Chains: []nft.Chain{
		nft.At(reserved.MeshIn, append([]nft.Rule{unrelated, r(from, stranger), r(to, stranger)}, t.ofTasks()...)...),
		nft.At(reserved.MeshOut, r(to, nft.OIFNot(dev), nft.OIFNot("lo"), outside),
			r(from, nft.OIFNot(dev), nft.OIFNot("lo"), nft.OIFNot(tasks), outside)),
		nft.At(reserved.MeshThrough, r(nft.IIF(dev), nft.OIFNot(tasks), forwarded), r(nft.OIF(dev), nft.IIFNot(tasks), forwarded),
			r(to, nft.OIFNot(dev), outside)),
	}}
	if t.set.Isolated {
		rs.Chains = append(rs.Chains, t.taskSource())
	}
	if kernelPort != 0 {
		wireGuard := nft.Of(nft.LoadTransport(1, atPayload, 1), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{mesh.Magic}})
		rs.Chains = append(rs.Chains,
			nft.At(reserved.ToKernel, changePort(r(notLoopback(expr.MetaKeyIIF), wireGuard), atDestPort, port, kernelPort)...),
			nft.At(reserved.FromKernel, changePort(notLoopback(expr.MetaKeyOIF), atSourcePort, kernelPort, port)...))
	}
	return rs
}

// taskSource gives this node's tasks an address of their own in the mesh. So the other node can tell them from the
// node's programs.
func (t tableOf) taskSource() nft.Chain {
	snat := nft.Of(&expr.Immediate{Register: 1, Data: reserved.MeshTasksOf(t.self.Number).AsSlice()},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1})
	var rules []nft.Rule
	for _, p := range append([]netip.Prefix{reserved.EgressLinks}, spec.EgressPrefixes...) {
		rules = append(rules, nft.Join(nft.OIF(reserved.DevMesh), nft.NFProto(false), nft.SAddr(expr.CmpOpEq, p), snat))
	}
	return nft.At(reserved.MeshSource, rules...)
}

// ofTasks returns the rules that keep other nodes' tasks from this host's programs. Published ports are translated
// before, and don't pass here.
func (t tableOf) ofTasks() []nft.Rule {
	task := nft.Join(nft.NFProto(false), nft.SAddr(expr.CmpOpEq, reserved.MeshTasks))
	rules := []nft.Rule{nft.Join(task, nft.L4Proto(unix.IPPROTO_ICMP), nft.Accept)}
	for _, port := range []uint16{spec.HTTPPort, spec.HTTPSPort} {
		if t.set.Routes {
			rules = append(rules, nft.Join(task, nft.L4Proto(unix.IPPROTO_TCP), portIs(atDestPort, port), nft.Accept))
		}
	}
	refuse := nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH})
	return append(rules, nft.Join(task, nft.Because(whyHost, refuse)))
}

// notLoopback compares a device's index, which costs each packet much less than its name.
func notLoopback(key expr.MetaKey) nft.Rule {
	const loopback = 1 // in every namespace
	return nft.Of(&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, loopback)})
}

// portIs matches two bytes of a transport header.
func portIs(at uint32, value uint16) nft.Rule {
	return nft.Of(nft.LoadTransport(1, at, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.BigEndian.AppendUint16(nil, value)})
}

// changePort returns rules that replace a port of the UDP packets that match.
func changePort(match nft.Rule, at uint32, from, to uint16) []nft.Rule {
	change := func(sum expr.PayloadCsumType, sumAt uint32) nft.Rule {
		return nft.Join(nft.Of(&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, to)},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: at, Len: 2,
				CsumType: sum, CsumOffset: sumAt}), nft.Accept)
	}
	match = nft.Join(nft.L4Proto(unix.IPPROTO_UDP), portIs(at, from), match)
	summed := nft.Of(nft.LoadTransport(1, atChecksum, 2), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{0, 0}})
	return []nft.Rule{
		nft.Join(match, summed, change(expr.CsumTypeInet, atChecksum)),
		nft.Join(match, change(expr.CsumTypeNone, 0)), // 0 means none, and must stay
	}
}
