package vxlan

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
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

func membersTable(name string) nft.TableName {
	return nft.TableName{Family: nftables.TableFamilyINet, Name: name}
}

// Sets of the members' table.
const (
	setPeers = reserved.SetPeers // underlay addresses of nodes
	setVNIs  = "vnis"            // of our networks
	// setAgents are the addresses and ports where nodes' agents listen.
	setAgents = "agents"
)

var (
	agentType  = nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetService)
	agent6Type = nftables.MustConcatSetType(nftables.TypeIP6Addr, nftables.TypeInetService)
)

// agentKey is an element of setAgents. Each part of a concatenation begins at a
// multiple of four octets.
func agentKey(a netip.AddrPort) []byte {
	return append(binary.BigEndian.AppendUint16(a.Addr().AsSlice(), a.Port()), 0, 0)
}

func parseAgentKey(k []byte) (netip.AddrPort, bool) {
	if len(k) < 4 {
		return netip.AddrPort{}, false
	}
	a, ok := netip.AddrFromSlice(k[:len(k)-4])
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(k[len(k)-4:])), ok
}

// membersRules is the table of overlay.Members.
//
// What a task sends to the VXLAN port goes nowhere: translated, it would come
// from this node's own address, which is a member's. What else comes for one of
// our VNIs must be from a member; other VXLANs that share the port are left
// alone.
//
// Our VXLAN packets are not tracked by conntrack: their source port is a hash of
// the inner connection (RFC 7348 section 5), so that each of these would take an
// entry of the host's table, too, for as long as UDP's timeout is: at 5,000
// connections a second more than the default table holds.
//
// Tasks have no business with agents, their own node's or another's. They are kept from them in
// addition to the agents' certificates. They are refused, not dropped: nobody is to wait for what
// can't be.
//
// The rules of correctAnswers share these chains, because all VXLAN would pass their own.
func membersRules(o overlay.Members) nft.Ruleset {
	way := overlay.HostPrefix + "*"
	v6 := false
	rs := nft.Ruleset{Family: nftables.TableFamilyINet, Name: o.Table}
	peers := nft.Set{Name: setPeers, Key: nftables.TypeIPAddr, Fixed: true}
	for _, p := range strings.Fields(o.Peers) {
		if a, err := netip.ParseAddr(p); err == nil {
			v6 = a.Is6()
			peers.Elems = append(peers.Elems, nft.Key(a.AsSlice()))
		}
	}
	if v6 {
		peers.Key = nftables.TypeIP6Addr
	}
	vnis := vniSet(setVNIs, o.VNIs)
	agents := nft.Set{Name: setAgents, Key: agentType, Fixed: true}
	if v6 {
		agents.Key = agent6Type
	}
	for _, s := range strings.Fields(o.Agents) {
		if a, err := netip.ParseAddrPort(s); err == nil {
			agents.Elems = append(agents.Elems, nft.Key(agentKey(a)))
		}
	}
	rs.Sets = []nft.Set{peers, vnis, agents}
	port := udpTo(o.Port)
	// Nearly all packets leave these chains after one lookup at most.
	ofTasks := []nft.Rule{
		r(nft.IIFNot(way), nft.Accept),
		r(port, nft.Because(whyTaskVXLAN, nft.Drop)),
		r(toAgent(unix.IPPROTO_TCP, v6), nft.Because(whyAgent, reject)),
		r(toAgent(unix.IPPROTO_UDP, v6), nft.Because(whyAgent, reject)),
	}
	stranger := r(vniIn(setVNIs), nft.IIFNot(way))
	if o.Converts { // only nodes can send through WireGuard
		stranger = r(stranger, nft.IIFNot(overlay.WireGuardPrefix+"*"))
	}
	stranger = r(stranger, nft.Because(whyNoMember, nft.Drop))
	// The underlay has one family: what comes by the other is from no member.
	strangers := []nft.Rule{r(port, notFrom(setPeers, v6), stranger), r(nft.NFProto(!v6), port, stranger)}
	untracked := []nft.Rule{r(notUDP, nft.Accept)}
	if o.Encrypts {
		untracked = append(untracked, r(port, encryptedVNI, nft.Notrack, nft.Accept))
	}
	untracked = append(untracked, r(port, vniIn(setVNIs), nft.Notrack, nft.Accept))
	asked, answers := correctAnswers(&rs, spec.EgressPrefixes...)
	asked6, answers6 := correctAnswers(&rs, spec.EgressPrefix6)
	rs.Chains = []nft.Chain{
		nft.At(reserved.Member, slices.Concat(strangers, ofTasks, asked, asked6)...),
		nft.At(reserved.Through, ofTasks...),
		nft.At(reserved.RawIn, untracked...),
		nft.At(reserved.RawOut, slices.Concat(untracked, answers, answers6)...),
	}
	return rs
}

// toAgent matches what goes to an agent of a node. The address is in register 8
// (NFT_REG32_00, linux/netfilter/nf_tables.h) and on, the port follows it.
func toAgent(proto byte, v6 bool) nft.Rule {
	port := uint32(8 + 1)
	if v6 {
		port = 8 + 4
	}
	return r(nft.NFProto(v6), nft.L4Proto(proto), nft.Of(nft.LoadDst(v6, 8), nft.LoadTransport(port, 2, 2), &expr.Lookup{SourceRegister: 8, SetName: setAgents}))
}

var notUDP = nft.Of(&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{unix.IPPROTO_UDP}})

// udpTo matches a UDP destination port.
func udpTo(port int) nft.Rule {
	return r(nft.L4Proto(unix.IPPROTO_UDP), nft.Of(nft.LoadTransport(1, 2, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{byte(port >> 8), byte(port)}}))
}

// vniAt is the VNI's offset from the UDP header.
const vniAt = 12

// vniIn matches VXLAN packets by the fourth to the last word of their header:
// VNI and a reserved octet, which is masked (RFC 7348 section 5). 8 octets of
// UDP and 4 of VXLAN are before it.
func vniIn(set string) nft.Rule {
	return r(nft.Of(nft.LoadTransport(1, vniAt, 4),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: []byte{0xff, 0xff, 0xff, 0}, Xor: make([]byte, 4)}), nft.In(set))
}

// notFrom matches sources that are not in a set.
func notFrom(set string, v6 bool) nft.Rule {
	return r(nft.NFProto(v6), nft.Of(nft.LoadSrc(v6, 1)), nft.NotIn(set))
}

// observeMembers reports the table; within the host's namespace.
func observeMembers(o overlay.Members) (*overlay.Members, error) {
	t := membersTable(o.Table)
	is, err := readTable(t)
	if err != nil || is == nil {
		return nil, err
	}
	o.Fault = membersRules(o).Fault(is)
	keys, _, err := elems(t, setPeers)
	if err != nil {
		return nil, err
	}
	var peers []string
	for _, k := range keys {
		if a, ok := netip.AddrFromSlice(k); ok {
			peers = append(peers, a.String())
		}
	}
	if o.VNIs, err = readVNIs(t, setVNIs); err != nil {
		return nil, err
	}
	if keys, _, err = elems(t, setAgents); err != nil {
		return nil, err
	}
	var agents []string
	for _, k := range keys {
		if a, ok := parseAgentKey(k); ok {
			agents = append(agents, a.String())
		}
	}
	o.Peers, o.Agents = overlay.Join(peers), overlay.Join(agents)
	return &o, nil
}
