package nft

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// Text writes a rule's expressions (NFTA_RULE_EXPRESSIONS) in the words of nft(8). elems
// returns the elements of sets that belong to the rule; nil: they are not written. An
// expression that has no word here is written as its name between angle brackets.
func Text(family nftables.TableFamily, exprs []byte, elems func(set string) []Elem) string {
	w := &words{family: family, elems: elems, regs: map[uint32]*operand{}}
	KernelRule{Exprs: exprs}.Each(w.expr)
	w.need()
	return strings.Join(w.out, " ")
}

// kind tells how a value is written.
type kind int

const (
	plain kind = iota
	ifName
	address
	port
	l4proto
	nfproto
	hexMark
	host // a number in host order
	ctState
	ctStatus
	ctDirection
	addrType
	etherAddr
)

// operand is what a register holds.
type operand struct {
	text string
	kind kind
	len  uint32
	mask []byte
	xor  []byte
	used string // the protocol match that the text makes needless
	v    []byte // of a constant
}

type words struct {
	family nftables.TableFamily
	elems  func(string) []Elem
	regs   map[uint32]*operand // by offset
	out    []string
	// pending are matches of protocols, which nft(8) leaves out before a field of them.
	pending []protocolMatch
	proto   byte
}

// protocolMatch is "meta l4proto tcp" of tcp.
type protocolMatch struct{ text, protocol string }

func (w *words) put(s string) { w.out = append(w.out, s) }

// need writes the pending matches of protocols, but those that what follows implies.
func (w *words) need(implied ...string) {
	for _, p := range w.pending {
		if !slices.Contains(implied, p.protocol) {
			w.put(p.text)
		}
	}
	w.pending = nil
}

// regAt returns where a register begins: four old ones of 16 octets share their place with 16 of 4.
func regAt(b []byte) uint32 {
	n := u32of(b)
	if n >= unix.NFT_REG32_00 {
		return (n - unix.NFT_REG32_00) * 4
	}
	return (max(n, 1) - 1) * 16
}

var protoNames = map[byte]string{unix.IPPROTO_TCP: "tcp", unix.IPPROTO_UDP: "udp", unix.IPPROTO_SCTP: "sctp", unix.IPPROTO_ICMP: "icmp", unix.IPPROTO_ICMPV6: "ipv6-icmp"}

var cmpWords = []string{"", "!= ", "< ", "<= ", "> ", ">= "}

// value writes a value of a kind.
func value(k kind, b []byte) string {
	switch k {
	case ifName:
		s := cstr(b)
		if len(b) < unix.IFNAMSIZ && !strings.Contains(string(b), "\x00") {
			s += "*"
		}
		return strconv.Quote(s)
	case address:
		if a, ok := netip.AddrFromSlice(b); ok {
			return a.String()
		}
	case port:
		if len(b) >= 2 {
			return strconv.Itoa(int(binary.BigEndian.Uint16(b)))
		}
	case l4proto:
		if len(b) > 0 {
			if n := protoNames[b[0]]; n != "" {
				return n
			}
			return strconv.Itoa(int(b[0]))
		}
	case nfproto:
		if len(b) > 0 && b[0] == unix.NFPROTO_IPV6 {
			return "ipv6"
		}
		return "ipv4"
	case hexMark:
		if len(b) == 4 {
			return fmt.Sprintf("0x%08x", binary.NativeEndian.Uint32(b))
		}
	case host:
		if len(b) == 4 {
			return strconv.Itoa(int(binary.NativeEndian.Uint32(b)))
		}
	case ctState, ctStatus:
		if len(b) == 4 {
			return flagWords(k, binary.NativeEndian.Uint32(b))
		}
	case ctDirection:
		if len(b) > 0 && b[0] == 1 {
			return "reply"
		}
		return "original"
	case addrType:
		if len(b) == 4 && binary.NativeEndian.Uint32(b) == unix.RTN_LOCAL {
			return "local"
		}
	case etherAddr:
		return net.HardwareAddr(b).String()
	}
	switch {
	case len(b) == 1:
		return strconv.Itoa(int(b[0]))
	case len(b) == 2:
		return strconv.Itoa(int(binary.BigEndian.Uint16(b)))
	}
	return fmt.Sprintf("0x%x", b)
}

func flagWords(k kind, v uint32) string {
	names := map[uint32]string{1: "invalid", 2: "established", 4: "related", 8: "new", 64: "untracked"}
	if k == ctStatus {
		names = map[uint32]string{1: "expected", 2: "seen-reply", 4: "assured", 8: "confirmed", 16: "snat", 32: "dnat"}
	}
	var out []string
	for _, f := range slices.Sorted(maps.Keys(names)) {
		if v&f != 0 {
			out = append(out, names[f])
		}
	}
	if out == nil {
		return fmt.Sprintf("%#x", v)
	}
	return strings.Join(out, ",")
}

// take returns the operands from a register on, one after the other, and forgets them.
func (w *words) take(at, length uint32) []*operand {
	var out []*operand
	for got := uint32(0); length == 0 || got < length; {
		o := w.regs[at]
		if o == nil {
			break
		}
		delete(w.regs, at)
		out = append(out, o)
		n := (o.len + 3) &^ 3
		at, got = at+n, got+n
	}
	return out
}

func texts(os []*operand) string {
	var out []string
	for _, o := range os {
		out = append(out, o.text)
	}
	return strings.Join(out, " . ")
}

func (w *words) implied(os []*operand) {
	var used []string
	for _, o := range os {
		used = append(used, o.used)
	}
	w.need(used...)
}

func (w *words) expr(name string, data []byte) {
	at := func(path ...uint16) []byte { return Attr(data, path...) }
	num := func(typ uint16) uint32 { return u32of(at(typ)) }
	load := func(reg []byte, o operand) { w.regs[regAt(reg)] = &o }
	switch name {
	case "meta":
		w.meta(num(unix.NFTA_META_KEY), at(unix.NFTA_META_DREG), at(unix.NFTA_META_SREG))
	case "payload":
		o := w.field(num(unix.NFTA_PAYLOAD_BASE), num(unix.NFTA_PAYLOAD_OFFSET), num(unix.NFTA_PAYLOAD_LEN))
		if src := at(unix.NFTA_PAYLOAD_SREG); src != nil {
			from := w.take(regAt(src), 0)
			w.implied([]*operand{&o})
			w.put(o.text + " set " + w.source(from, o.kind))
			return
		}
		load(at(unix.NFTA_PAYLOAD_DREG), o)
	case "ct":
		w.ct(data)
	case "fib":
		load(at(unix.NFTA_FIB_DREG), operand{text: "fib daddr type", kind: addrType, len: 4})
	case "immediate":
		if v := at(unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT); v != nil {
			w.need()
			w.put(verdictText(int32(u32of(Attr(v, unix.NFTA_VERDICT_CODE))), cstr(Attr(v, unix.NFTA_VERDICT_CHAIN))))
			return
		}
		v := at(unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VALUE)
		load(at(unix.NFTA_IMMEDIATE_DREG), operand{len: uint32(len(v)), v: v})
	case "bitwise":
		if o := w.regs[regAt(at(unix.NFTA_BITWISE_SREG))]; o != nil {
			x := *o
			x.mask, x.xor = at(unix.NFTA_BITWISE_MASK, unix.NFTA_DATA_VALUE), at(unix.NFTA_BITWISE_XOR, unix.NFTA_DATA_VALUE)
			load(at(unix.NFTA_BITWISE_DREG), x)
		}
	case "cmp":
		w.cmp(regAt(at(unix.NFTA_CMP_SREG)), num(unix.NFTA_CMP_OP), at(unix.NFTA_CMP_DATA, unix.NFTA_DATA_VALUE))
	case "range":
		os := w.take(regAt(at(unix.NFTA_RANGE_SREG)), 1)
		w.implied(os)
		if len(os) > 0 {
			w.put(fmt.Sprintf("%s %s%s-%s", os[0].text, cmpWords[min(num(unix.NFTA_RANGE_OP), 1)], value(os[0].kind, at(unix.NFTA_RANGE_FROM_DATA, unix.NFTA_DATA_VALUE)), value(os[0].kind, at(unix.NFTA_RANGE_TO_DATA, unix.NFTA_DATA_VALUE))))
		}
	case "lookup":
		w.lookup(data)
	case "numgen":
		load(at(unix.NFTA_NG_DREG), operand{text: fmt.Sprintf("numgen %s mod %d", []string{"inc", "random"}[min(num(unix.NFTA_NG_TYPE), 1)], num(unix.NFTA_NG_MODULUS)), kind: host, len: 4})
	case "nat", "masq", "redir":
		w.nat(name, data)
	case "reject":
		w.need()
		w.put(rejectText(num(unix.NFTA_REJECT_TYPE), at(unix.NFTA_REJECT_ICMP_CODE), w.family))
	case "counter", "notrack", "log":
		w.need()
		w.put(name)
	case "match":
		w.need()
		w.match(cstr(at(nftaMatchName)), at(nftaMatchInfo))
	case "target":
		w.need()
		w.put(strings.ToLower(cstr(at(nftaMatchName))))
	default:
		w.need()
		w.put("<" + name + ">")
	}
}

func verdictText(code int32, chain string) string {
	switch code {
	case VerdictDrop:
		return "drop"
	case VerdictAccept:
		return "accept"
	case unix.NFT_RETURN:
		return "return"
	case unix.NFT_JUMP:
		return "jump " + chain
	case unix.NFT_GOTO:
		return "goto " + chain
	case unix.NFT_CONTINUE:
		return "continue"
	}
	return "queue"
}

func rejectText(typ uint32, code []byte, f nftables.TableFamily) string {
	if typ == unix.NFT_REJECT_TCP_RST {
		return "reject with tcp reset"
	}
	c := byte(0)
	if len(code) > 0 {
		c = code[0]
	}
	kind, names := "icmp", map[byte]string{0: "net-unreachable", 1: "host-unreachable", 2: "prot-unreachable", 3: "port-unreachable", 9: "net-prohibited", 10: "host-prohibited", 13: "admin-prohibited"}
	switch {
	case typ == unix.NFT_REJECT_ICMPX_UNREACH:
		kind, names = "icmpx", map[byte]string{0: "no-route", 1: "port-unreachable", 2: "host-unreachable", 3: "admin-prohibited"}
	case f == nftables.TableFamilyIPv6:
		kind, names = "icmpv6", map[byte]string{0: "no-route", 1: "admin-prohibited", 3: "addr-unreachable", 4: "port-unreachable"}
	}
	if n := names[c]; n != "port-unreachable" {
		return "reject with " + kind + " " + n
	}
	return "reject"
}

func (w *words) meta(key uint32, dst, src []byte) {
	o := operand{len: 4, kind: host}
	switch key {
	case unix.NFT_META_IIFNAME:
		o = operand{text: "iifname", kind: ifName, len: unix.IFNAMSIZ}
	case unix.NFT_META_OIFNAME:
		o = operand{text: "oifname", kind: ifName, len: unix.IFNAMSIZ}
	case unix.NFT_META_IIF:
		o.text = "iif"
	case unix.NFT_META_OIF:
		o.text = "oif"
	case unix.NFT_META_L4PROTO:
		o = operand{text: "meta l4proto", kind: l4proto, len: 1}
	case unix.NFT_META_NFPROTO:
		o = operand{text: "meta nfproto", kind: nfproto, len: 1}
	case unix.NFT_META_MARK:
		o.text, o.kind = "meta mark", hexMark
	case unix.NFT_META_SKUID:
		o.text = "meta skuid"
	case unix.NFT_META_PKTTYPE:
		o = operand{text: "meta pkttype", len: 1}
	default:
		o.text = fmt.Sprintf("meta <%d>", key)
	}
	if src != nil {
		w.need()
		w.put(o.text + " set " + w.source(w.take(regAt(src), 4), o.kind))
		return
	}
	w.regs[regAt(dst)] = &o
}

// source writes what a statement sets something to.
func (w *words) source(os []*operand, k kind) string {
	if len(os) == 0 {
		return "<?>"
	}
	o := os[0]
	switch {
	case o.v != nil:
		return value(k, o.v)
	case slices.ContainsFunc(o.mask, func(b byte) bool { return b != 0xff }) && o.kind == hexMark:
		return fmt.Sprintf("%s & %s ^ %s", o.text, value(o.kind, o.mask), value(o.kind, o.xor))
	case slices.ContainsFunc(o.mask, func(b byte) bool { return b != 0xff }):
		return fmt.Sprintf("%s & 0x%x ^ 0x%x", o.text, o.mask, o.xor)
	case o.xor != nil && slices.ContainsFunc(o.xor, func(b byte) bool { return b != 0 }):
		return fmt.Sprintf("%s ^ 0x%x", o.text, o.xor)
	}
	return o.text
}

// field names a field of a header.
func (w *words) field(base, off, n uint32) operand {
	raw := operand{text: fmt.Sprintf("@%s,%d,%d", []string{"ll", "nh", "th"}[min(base, 2)], off*8, n*8), len: n}
	switch {
	case base == unix.NFT_PAYLOAD_LL_HEADER && off == 6 && n == 6:
		return operand{text: "ether saddr", kind: etherAddr, len: 6}
	case base == unix.NFT_PAYLOAD_NETWORK_HEADER && n <= 4 && (off == 12 || off == 16):
		return operand{text: []string{"ip saddr", "ip daddr"}[(off-12)/4], kind: address, len: n, used: "ipv4"}
	case base == unix.NFT_PAYLOAD_NETWORK_HEADER && n == 16 && (off == 8 || off == 24):
		return operand{text: []string{"ip6 saddr", "ip6 daddr"}[(off-8)/16], kind: address, len: 16, used: "ipv6"}
	case base == unix.NFT_PAYLOAD_TRANSPORT_HEADER && n == 2 && off <= 2 && off%2 == 0:
		side, p := []string{"sport", "dport"}[off/2], protoNames[w.proto]
		if w.proto == unix.IPPROTO_TCP || w.proto == unix.IPPROTO_UDP || w.proto == unix.IPPROTO_SCTP {
			return operand{text: p + " " + side, kind: port, len: 2, used: p}
		}
		if w.proto == 0 {
			return operand{text: "th " + side, kind: port, len: 2}
		}
	}
	return raw
}

func (w *words) ct(data []byte) {
	o := operand{len: 4, kind: host}
	dir := ""
	if d := Attr(data, unix.NFTA_CT_DIRECTION); len(d) > 0 {
		dir = []string{"original ", "reply "}[min(d[0], 1)]
	}
	switch key := u32of(Attr(data, unix.NFTA_CT_KEY)); key {
	case unix.NFT_CT_STATE:
		o = operand{text: "ct state", kind: ctState, len: 4}
	case unix.NFT_CT_STATUS:
		o = operand{text: "ct status", kind: ctStatus, len: 4}
	case unix.NFT_CT_DIRECTION:
		o = operand{text: "ct direction", kind: ctDirection, len: 1}
	case unix.NFT_CT_MARK:
		o = operand{text: "ct mark", kind: hexMark, len: 4}
	case unix.NFT_CT_ZONE:
		o.text, o.len = "ct "+dir+"zone", 2
	case unix.NFT_CT_DST_IP:
		o = operand{text: "ct " + dir + "ip daddr", kind: address, len: 4}
	case unix.NFT_CT_DST_IP6:
		o = operand{text: "ct " + dir + "ip6 daddr", kind: address, len: 16}
	case unix.NFT_CT_SRC_IP:
		o = operand{text: "ct " + dir + "ip saddr", kind: address, len: 4}
	case unix.NFT_CT_SRC_IP6:
		o = operand{text: "ct " + dir + "ip6 saddr", kind: address, len: 16}
	case unix.NFT_CT_PROTO_DST:
		o = operand{text: "ct " + dir + "proto-dst", kind: port, len: 2}
	default:
		o.text = fmt.Sprintf("ct %s<%d>", dir, key)
	}
	if src := Attr(data, unix.NFTA_CT_SREG); src != nil {
		w.need()
		w.put(o.text + " set " + w.source(w.take(regAt(src), 4), o.kind))
		return
	}
	w.regs[regAt(Attr(data, unix.NFTA_CT_DREG))] = &o
}

func (w *words) cmp(at, op uint32, v []byte) {
	o := w.regs[at]
	if o == nil {
		return
	}
	if op == unix.NFT_CMP_EQ && o.mask == nil && len(v) > 0 && (o.kind == l4proto || o.kind == nfproto) {
		w.pending = append(w.pending, protocolMatch{o.text + " " + value(o.kind, v), value(o.kind, v)})
		if o.kind == l4proto {
			w.proto = v[0]
		}
		delete(w.regs, at)
		return
	}
	w.implied([]*operand{o})
	word := cmpWords[min(op, 5)]
	switch {
	case o.mask == nil && op == unix.NFT_CMP_LTE && len(w.out) > 0 && strings.HasPrefix(w.out[len(w.out)-1], o.text+" >= "):
		last := &w.out[len(w.out)-1] // nft(8) writes both as a range
		*last = o.text + " " + strings.TrimPrefix(*last, o.text+" >= ") + "-" + value(o.kind, v)
	case o.mask == nil && o.kind == address && len(v) < 4:
		a, _ := netip.AddrFromSlice(append(slices.Clone(v), make([]byte, 4-len(v))...))
		w.put(fmt.Sprintf("%s %s%s/%d", o.text, word, a, 8*len(v)))
	case o.mask == nil:
		w.put(o.text + " " + word + value(o.kind, v))
	case o.kind == address:
		n := 0
		for _, b := range o.mask {
			n += bits.OnesCount8(b)
		}
		s := fmt.Sprintf("%s/%d", value(o.kind, v), n)
		if n == 8*len(o.mask) {
			s = value(o.kind, v)
		}
		w.put(o.text + " " + word + s)
	case (o.kind == ctState || o.kind == ctStatus) && u32of(v) == 0:
		if op == unix.NFT_CMP_EQ {
			w.put(o.text + " ! " + value(o.kind, o.mask))
		} else {
			w.put(o.text + " " + value(o.kind, o.mask))
		}
	default:
		if word == "" {
			word = "== "
		}
		w.put(fmt.Sprintf("%s & %s %s%s", o.text, value(o.kind, o.mask), word, value(o.kind, v)))
	}
}

func (w *words) lookup(data []byte) {
	os := w.take(regAt(Attr(data, unix.NFTA_LOOKUP_SREG)), 0)
	w.implied(os)
	set := cstr(Attr(data, unix.NFTA_LOOKUP_SET))
	name := "@" + set
	if strings.HasPrefix(set, "__") {
		name = w.own(set, os)
	}
	key := texts(os)
	if len(os) == 1 && os[0].mask != nil {
		key += fmt.Sprintf(" & 0x%x ==", os[0].mask)
	}
	if dst := Attr(data, unix.NFTA_LOOKUP_DREG); dst != nil {
		if u32of(dst) == unix.NFT_REG_VERDICT {
			w.put(key + " vmap " + name)
			return
		}
		w.regs[regAt(dst)] = &operand{text: key + " map " + name, len: 4}
		return
	}
	if u32of(Attr(data, unix.NFTA_LOOKUP_FLAGS))&unix.NFT_LOOKUP_F_INV != 0 {
		name = "!= " + name
	}
	w.put(key + " " + name)
}

// own writes the elements of a set that belongs to the rule.
func (w *words) own(set string, os []*operand) string {
	if w.elems == nil || len(os) != 1 {
		return "{ … }"
	}
	es := slices.Clone(w.elems(set))
	slices.SortFunc(es, func(a, b Elem) int { return strings.Compare(string(a.Key), string(b.Key)) })
	var out []string
	for _, e := range es {
		s := value(os[0].kind, e.Key)
		switch {
		case e.Chain != "":
			s += " : " + verdictText(e.Verdict, e.Chain)
		case e.Val != nil:
			s += " : " + value(address, e.Val)
		}
		out = append(out, s)
	}
	return "{ " + strings.Join(out, ", ") + " }"
}

func (w *words) nat(name string, data []byte) {
	w.need()
	addr, proto, flags := Attr(data, unix.NFTA_NAT_REG_ADDR_MIN), Attr(data, unix.NFTA_NAT_REG_PROTO_MIN), uint32(0)
	var last []byte
	word := "snat"
	switch {
	case name == "masq":
		word, addr, proto, last = "masquerade", nil, Attr(data, unix.NFTA_MASQ_REG_PROTO_MIN), Attr(data, unix.NFTA_MASQ_REG_PROTO_MAX)
		flags = u32of(Attr(data, unix.NFTA_MASQ_FLAGS))
	case name == "redir":
		word, addr, proto = "redirect", nil, Attr(data, unix.NFTA_REDIR_REG_PROTO_MIN)
	case u32of(Attr(data, unix.NFTA_NAT_TYPE)) == unix.NFT_NAT_DNAT:
		word = "dnat"
	}
	to := ""
	if addr != nil {
		to = w.source(w.take(regAt(addr), 1), address)
	}
	if proto != nil {
		if os := w.take(regAt(proto), 1); len(os) > 0 {
			to += ":" + w.source(os, port)
		}
	}
	if last != nil {
		to += "-" + w.source(w.take(regAt(last), 1), port)
	}
	if to != "" {
		word += " to " + to
	}
	if flags&unix.NF_NAT_RANGE_PROTO_RANDOM_FULLY != 0 {
		word += " fully-random"
	}
	w.put(word)
}

func (w *words) match(name string, info []byte) {
	if (name == "udp" || name == "tcp") && len(info) >= 8 {
		for i, side := range []string{"sport", "dport"} {
			a, b := binary.NativeEndian.Uint16(info[4*i:]), binary.NativeEndian.Uint16(info[4*i+2:])
			switch {
			case a == b:
				w.put(fmt.Sprintf("%s %s %d", name, side, a))
			case a != 0 || b != 0xffff:
				w.put(fmt.Sprintf("%s %s %d-%d", name, side, a, b))
			}
		}
		return
	}
	w.put(cmp.Or(xtStates(name, info), "<"+name+">"))
}

// Text writes the table as nft(8) lists it, without its comments, counters, and the elements
// of its named sets.
func (t *Table) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "table %s {\n", t)
	for _, name := range slices.Sorted(maps.Keys(t.Chains)) {
		c := t.Chains[name]
		fmt.Fprintf(&b, "\tchain %s {\n", name)
		if c.Hook >= 0 {
			policy := "accept"
			if c.Policy == VerdictDrop {
				policy = "drop"
			}
			fmt.Fprintf(&b, "\t\ttype %s hook %s priority %d; policy %s;\n", c.Type, hookName(c.Hook), c.Prio, policy)
		}
		for _, r := range c.Rules {
			b.WriteString("\t\t" + Text(t.Family, r.Exprs, func(set string) []Elem {
				es, _ := Elems(t.Family, t.Name, set)
				return es
			}) + "\n")
		}
		b.WriteString("\t}\n")
	}
	b.WriteString("}\n")
	return b.String()
}

// At returns the hook of a chain, as package reserved names it; "" if it has none.
func (c *KernelChain) At() string {
	if c.Hook < 0 {
		return ""
	}
	return hookName(c.Hook)
}

func hookName(n int) string {
	for name, h := range hooks {
		if int(*h) == n {
			return name
		}
	}
	return strconv.Itoa(n)
}
