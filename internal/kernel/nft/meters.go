package nft

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Generation returns a number that changes with every change of the namespace's tables.
func Generation() (uint32, error) {
	msgs, err := Request(unix.AF_UNSPEC, unix.NFNL_SUBSYS_NFTABLES, unix.NFT_MSG_GETGEN, unix.NLM_F_ACK)
	if err != nil {
		return 0, fmt.Errorf("read the generation of nftables: %w", err)
	}
	return u32of(Attr(slices.Concat(msgs...), unix.NFTA_GEN_ID)), nil
}

func chainName(table, chain string) string { return "chain " + chain + " of table " + table }

// Len returns the number of rules.
func (k *Rules) Len() (n int) {
	for _, t := range k.tables {
		for _, c := range t.Chains {
			n += len(c.Rules)
		}
	}
	return n
}

// Meter names a chain of a hook that has to see each packet of a UDP flow; "" if there is
// none. Such a chain decides by rate, amount, chance, size or content, or gives packets to a program.
// The other end of the flow can be anybody: of p, only this end's address and the destination port count.
// Rules that only count or log are no meters, and nor are Shoal's.
func (k *Rules) Meter(point string, p *Packet) string { return k.meter(point, p, false) }

// meter is Meter. With changers it also finds a chain that marks or changes all packets alike.
func (k *Rules) meter(point string, p *Packet, changers bool) string {
	for _, at := range k.at(point, p.v6()) {
		ours := func(h reserved.Hook) bool {
			inTable := h.Where == reserved.Host && strings.HasSuffix(strings.TrimSuffix(at.t.Name, ownedSuffix), h.Table)
			return inTable && at.c.Name == h.Chain && at.c.Prio == h.Prio
		}
		if at.c.Type == reserved.NAT || slices.ContainsFunc(reserved.Hooks, ours) {
			continue
		}
		m := metering{evaluation: evaluation{rules: k, table: at.t, base: at.c, p: p, d: &Decision{}}, seen: map[*KernelChain]bool{},
			changers: changers}
		if m.walk(at.c, false); m.found != nil {
			return chainName(at.t.Name, m.found.Name)
		}
	}
	return ""
}

// metering follows all ways that a flow's packets can take from one base chain.
type metering struct {
	evaluation
	seen     map[*KernelChain]bool // true: behind a meter
	found    *KernelChain
	changers bool
}

// walk reports whether a chain accepts or drops all packets. metered: a meter has led there.
func (m *metering) walk(c *KernelChain, metered bool) (ends bool) {
	if was, ok := m.seen[c]; c == nil || ok && (was || !metered) {
		return false
	}
	m.seen[c] = metered
	for i := range c.Rules {
		o := m.try(c, &c.Rules[i])
		if !o.matches {
			continue
		}
		to, isGoto := m.table.Chains[m.to], m.to != "" && m.code == unix.NFT_GOTO
		if o.hands || o.acts && m.changers || (o.meters || metered) && (o.acts || o.verdict != none || isGoto) {
			m.found = c
		}
		if m.found != nil {
			return true
		}
		ends = m.walk(to, o.meters || metered) || o.verdict == accepts || o.verdict == drops
		if m.found != nil || !o.some && (ends || isGoto || o.verdict == returns) {
			return ends
		}
	}
	return false
}

// outcome is what a rule does with a flow's packets.
type outcome struct {
	matches bool
	some    bool // it may match only some flows, or some packets
	meters  bool
	acts    bool // it changes packets
	hands   bool // it gives them, or copies, to somebody else
	verdict verdict
}

// try evaluates a rule. A rule that can't be told is taken not to match.
func (m *metering) try(c *KernelChain, r *KernelRule) (o outcome) {
	m.regs, m.to = [registers]byte{}, ""
	var err error
	blind := false // the register has a value that differs between packets
	r.Each(func(name string, data []byte) {
		if err != nil || o.verdict != none || m.to != "" {
			return
		}
		word := name
		if name == "match" || name == "target" {
			word = cstr(Attr(data, nftaMatchName))
		}
		sets := name == "meta" && Attr(data, unix.NFTA_META_SREG) != nil || name == "payload" && Attr(data, unix.NFTA_PAYLOAD_SREG) != nil
		loads := slices.Contains([]string{"meta", "payload", "numgen", "inner"}, name)
		switch {
		case sets, slices.Contains([]string{"MARK", "CLASSIFY", "DSCP", "TOS"}, word):
			o.acts = true
		case slices.Contains([]string{"queue", "dup", "NFQUEUE", "TEE"}, word):
			o.hands = true
		case isMeter(word, data):
			o.meters, o.some, blind = true, true, loads
		case name == "payload" && m.ofOtherEnd(data):
			o.some, blind = true, true
		case blind && slices.Contains([]string{"cmp", "range", "lookup"}, name):
			blind = false
		default:
			o.verdict, err = m.expr(c, r, name, data)
		}
	})
	o.matches = err == nil
	return o
}

// isMeter reports whether an expression, or a match of iptables, tells the packets of one flow apart.
func isMeter(name string, data []byte) bool {
	num := func(typ uint16) uint32 { return u32of(Attr(data, typ)) }
	switch name {
	case "limit", "quota", "numgen", "inner", "hashlimit", "statistic", "length", "u32", "string", "bpf":
		return true
	case "objref":
		return num(unix.NFTA_OBJREF_IMM_TYPE) == unix.NFT_OBJECT_LIMIT || num(unix.NFTA_OBJREF_IMM_TYPE) == unix.NFT_OBJECT_QUOTA
	case "dynset":
		return bytes.Contains(data, []byte("limit\x00")) || bytes.Contains(data, []byte("quota\x00"))
	case "meta":
		key := num(unix.NFTA_META_KEY) // the priority follows the inner packet's type of service
		return key == unix.NFT_META_LEN || key == unix.NFT_META_PRANDOM || key == unix.NFT_META_PRIORITY
	case "payload":
		const ipLength, udpLength = 2, 4 // offsets
		base, at := num(unix.NFTA_PAYLOAD_BASE), num(unix.NFTA_PAYLOAD_OFFSET)
		return base > unix.NFT_PAYLOAD_TRANSPORT_HEADER || base == unix.NFT_PAYLOAD_TRANSPORT_HEADER && at >= udpLength ||
			base == unix.NFT_PAYLOAD_NETWORK_HEADER && at == ipLength
	}
	return false
}

// ofOtherEnd reports whether a payload expression loads the other end's address, or the source port.
func (m *metering) ofOtherEnd(data []byte) bool {
	other := uint32(16) // offset of the destination
	if m.p.IIF != "" {
		other = 12
	}
	if m.p.v6() {
		other = map[uint32]uint32{12: 8, 16: 24}[other]
	}
	base, at := u32of(Attr(data, unix.NFTA_PAYLOAD_BASE)), u32of(Attr(data, unix.NFTA_PAYLOAD_OFFSET))
	return base == unix.NFT_PAYLOAD_NETWORK_HEADER && at == other || base == unix.NFT_PAYLOAD_TRANSPORT_HEADER && at == 0
}
