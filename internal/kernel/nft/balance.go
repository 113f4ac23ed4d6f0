package nft

import (
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Pick is how a [Balancer] selects a slot.
type Pick int

// Ways to select a slot.
const (
	InTurn   Pick = iota // one after the other
	AtRandom             // any
	ByClient             // by a hash of the client's address, which is the same on every node
)

// dynsetDelete is NFT_DYNSET_OP_DELETE of linux/netfilter/nf_tables.h, since Linux 5.5.
const dynsetDelete = 2

// hashSeed is any number but 0, for which the kernel would take another one on each node.
const hashSeed = 0x53686f61

// MaxRemembered is how many clients a [Balancer] remembers: 2^18 take about 30 MB.
const MaxRemembered = 1 << 18

// Balancer translates the destination of new connections to one of several addresses.
type Balancer struct {
	V6    bool
	Pick  Pick
	Slots []netip.Addr // each address has slots according to its share
	Port  uint16       // new destination port; 0: it stays
	// Memory is the map that remembers the address of each client; see [Tx.Remember]. Timeout is
	// for how long after the client's last new connection. "": no client is remembered.
	Memory  string
	Timeout time.Duration
}

// regs are the registers of a [Balancer]. Those of a memory's value follow each other.
type regs struct{ client, slot, pad, to, port uint32 }

func (b Balancer) addr() (typ nftables.SetDatatype, family uint32, r regs) {
	at := func(i uint32) uint32 { return unix.NFT_REG32_00 + i }
	if b.V6 {
		return nftables.TypeIP6Addr, unix.NFPROTO_IPV6, regs{client: at(0), slot: at(4), pad: at(4), to: at(5), port: at(12)}
	}
	return nftables.TypeIPAddr, unix.NFPROTO_IPV4, regs{client: at(0), slot: at(1), pad: at(1), to: at(2), port: at(4)}
}

// value is the type of what a memory has of a client: padding, and the address. See [Balancer.Rules].
func (b Balancer) value() nftables.SetDatatype {
	typ, _, _ := b.addr()
	return nftables.MustConcatSetType(nftables.TypeMark, typ)
}

// pick loads the address of a slot into the register slot, or padded.
func (b Balancer) pick(how Pick, padded bool) Rule {
	typ, _, r := b.addr()
	data := typ
	var pad []byte
	if padded {
		data, pad = b.value(), make([]byte, 4)
	}
	// A slot is typed as a mark: four octets in host order, which is what numgen and hash write.
	slots := &Own{Source: r.slot, Dest: r.slot, Key: nftables.TypeMark, Data: &data, Elems: make([]nftables.SetElement, len(b.Slots))}
	for i, a := range b.Slots {
		slots.Elems[i] = nftables.SetElement{Key: u32(uint32(i)), Val: slices.Concat(pad, a.AsSlice())}
	}
	n := uint32(len(b.Slots))
	switch how {
	case ByClient:
		return Of(LoadSrc(b.V6, r.client), &expr.Hash{SourceRegister: r.client, DestRegister: r.slot, Length: typ.Bytes, Modulus: n, Seed: hashSeed, Type: expr.HashTypeJenkins}, slots)
	case AtRandom:
		return Of(&expr.Numgen{Register: r.slot, Modulus: n, Type: unix.NFT_NG_RANDOM}, slots)
	}
	return Of(&expr.Numgen{Register: r.slot, Modulus: n, Type: unix.NFT_NG_INCREMENTAL}, slots)
}

// dnat sends the connection to the address in a register.
func (b Balancer) dnat(to uint32) Rule {
	_, family, r := b.addr()
	n := &expr.NAT{Type: expr.NATTypeDestNAT, Family: family, RegAddrMin: to}
	if b.Port == 0 {
		return Of(n)
	}
	n.RegProtoMin = r.port
	return Of(&expr.Immediate{Register: n.RegProtoMin, Data: []byte{byte(b.Port >> 8), byte(b.Port)}}, n)
}

// Rules returns the balancer's rules. The last one matches every packet.
//
// With a memory, the first sends a client to the address that it had, if that still has a slot.
// The second forgets the address if it has none. The third selects another one and remembers it;
// then it looks up what is remembered, because another connection of the client may have been
// quicker. Connections reach the last rule only if the memory is full. It selects by client, so
// that the client keeps its address as long as the slots stay as they are.
//
// nft(8) up to 1.0.6 aborts if what a map returned is looked up or remembered, because it doesn't
// know how long it is. So a map's value has padding before the address, and the packet's
// destination is loaded to where the address will be. That is what nft takes it for: it writes
// "ip daddr" for the address of the client's memory.
func (b Balancer) Rules() []Rule {
	typ, _, r := b.addr()
	if b.Memory == "" {
		return []Rule{Join(b.pick(b.Pick, false), b.dnat(r.slot))}
	}
	load := Of(LoadDst(b.V6, r.to), LoadSrc(b.V6, r.client))
	had := Of(&expr.Lookup{SourceRegister: r.client, DestRegister: r.pad, IsDestRegSet: true, SetName: b.Memory})
	as := slices.Clone(b.Slots)
	slices.SortFunc(as, netip.Addr.Compare)
	has := &Own{Source: r.to, Key: typ}
	for _, a := range slices.Compact(as) {
		has.Elems = append(has.Elems, Key(a.AsSlice()))
	}
	set := func(op uint32) Rule {
		d := &expr.Dynset{SrcRegKey: r.client, SrcRegData: r.pad, SetName: b.Memory, Operation: op}
		if op != dynsetDelete {
			d.Timeout = b.Timeout
		}
		return Of(&expr.Immediate{Register: r.pad, Data: make([]byte, 4)}, d)
	}
	return []Rule{
		Join(load, had, Of(has), set(unix.NFT_DYNSET_OP_UPDATE), b.dnat(r.to)),
		Join(load, had, set(dynsetDelete)),
		Join(load, b.pick(b.Pick, true), set(unix.NFT_DYNSET_OP_UPDATE), had, b.dnat(r.to)),
		Join(b.pick(ByClient, false), b.dnat(r.slot)),
	}
}

// Remember adds the map of a [Balancer] that remembers clients, or keeps it with what it has.
func (t *Tx) Remember(name string, v6 bool) {
	b := Balancer{V6: v6}
	typ, _, _ := b.addr()
	value := b.value()
	t.ids++
	as := t.setAttrs(name, t.ids, unix.NFT_SET_EVAL|unix.NFT_SET_TIMEOUT, typ, &value, 0)
	t.add(unix.NFT_MSG_NEWSET, netlink.Create, append(as, t.nest(unix.NFTA_SET_DESC, netlink.Attribute{Type: unix.NFTA_SET_DESC_SIZE, Data: be32(MaxRemembered)}))...)
}
