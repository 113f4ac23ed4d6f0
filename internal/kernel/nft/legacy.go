package nft

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"slices"
	"strings"
	"unsafe"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// The tables of iptables-legacy, which many containers use. They are read as the rules that
// iptables-nft would have made.

// legacyFamily is where ip_tables.h and ip6_tables.h differ, on a machine of 64 bits.
type legacyFamily struct {
	family         nftables.TableFamily
	domain, level  int
	names          string // in /proc/net
	addrSize       int
	srcAt          uint32 // in the IP header
	flagsAt        int    // in an entry, with the inverting flags after them
	gotoFlag       byte
	offsetsAt, end int // of an entry: where its target and its successor are, and its matches
}

var legacyFamilies = []legacyFamily{
	{nftables.TableFamilyIPv4, unix.AF_INET, unix.IPPROTO_IP, "ip_tables_names", 4, 12, 82, 2, 88, 112},
	{nftables.TableFamilyIPv6, unix.AF_INET6, unix.IPPROTO_IPV6, "ip6_tables_names", 16, 8, 131, 4, 140, 168},
}

// Socket options, and sizes of what they pass.
const (
	legacyGetInfo    = 64
	legacyGetEntries = 65
	legacyNameSize   = 32
	legacyHooks      = 5
	xtHeader         = 32 // of a match or target
)

var (
	legacyChains     = [legacyHooks]string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}
	legacyPriorities = map[string]int32{"raw": -300, "mangle": -150, "nat": -100, "filter": 0, "security": 50}
	errLegacyForm    = errors.New("its rules have an unknown form")
)

// inUse returns the names of the tables that the calling thread's namespace has.
func (f legacyFamily) inUse() []string {
	names, _ := os.ReadFile("/proc/thread-self/net/" + f.names) // absent without the module
	return strings.Fields(string(names))
}

// LegacyTables returns the names of the namespace's legacy tables, of both IP versions.
func LegacyTables() (names []string) {
	for _, f := range legacyFamilies {
		names = append(names, f.inUse()...)
	}
	return names
}

// readLegacy reads the legacy tables that are in use. Asking for another one would create it.
func readLegacy() ([]*Table, error) {
	if bits.UintSize != 64 {
		return nil, nil
	}
	var out []*Table
	for _, f := range legacyFamilies {
		for _, name := range f.inUse() {
			t, err := f.readSteady(name)
			if err != nil {
				return nil, fmt.Errorf("table %s of iptables-legacy: %w", name, err)
			}
			out = append(out, t)
		}
	}
	return out, nil
}

// LegacyFilters returns the legacy tables "filter" that are in use and can be read. It also tries on a machine of 32
// bits: ARM lays the entries out as those of 64 do.
func LegacyFilters() (out []*Table) {
	for _, f := range legacyFamilies {
		if !slices.Contains(f.inUse(), "filter") {
			continue
		}
		if t, err := f.readSteady("filter"); err == nil {
			out = append(out, t)
		}
	}
	return out
}

// readSteady is read, again if the table has just been replaced.
func (f legacyFamily) readSteady(name string) (*Table, error) {
	t, err := f.read(name)
	for try := 0; errors.Is(err, unix.EAGAIN) && try < 10; try++ {
		t, err = f.read(name)
	}
	return t, err
}

func (f legacyFamily) read(name string) (*Table, error) {
	fd, err := unix.Socket(f.domain, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	get := func(option int, b []byte) error {
		copy(b[:legacyNameSize-1], name)
		size := uint32(len(b))
		if _, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(f.level), uintptr(option), uintptr(unsafe.Pointer(&b[0])), uintptr(unsafe.Pointer(&size)), 0); errno != 0 {
			return errno
		}
		return nil
	}
	info := make([]byte, legacyNameSize+4*(1+2*legacyHooks+2)) // ipt_getinfo
	if err := get(legacyGetInfo, info); err != nil {
		return nil, err
	}
	const head = legacyNameSize + 8 // of ipt_get_entries
	size := native.Uint32(info[len(info)-4:])
	entries := make([]byte, head+int(size))
	native.PutUint32(entries[legacyNameSize:], size)
	if err := get(legacyGetEntries, entries); err != nil {
		return nil, err
	}
	starts := map[int]int{}
	for hook := range legacyHooks {
		if native.Uint32(info[legacyNameSize:])&(1<<hook) != 0 {
			starts[int(native.Uint32(info[legacyNameSize+4+4*hook:]))] = hook
		}
	}
	return f.parse(name, starts, entries[head:])
}

// legacyEntry is a rule, or the head of a chain.
type legacyEntry struct {
	head, matches, target []byte
	next                  int
}

// xtName is the name of a match or target; that of a verdict is empty.
func xtName(b []byte) string { return cstr(b[2 : xtHeader-1]) }

// parse makes a table of entries. starts has the hooks of the built-in chains, by their first entry.
func (f legacyFamily) parse(name string, starts map[int]int, b []byte) (*Table, error) {
	t := newTable(f.family, name)
	t.Legacy = true
	rules := map[*KernelChain][]legacyEntry{}
	names := map[int]string{} // of chains, by their first entry
	var c *KernelChain
	for at := 0; at < len(b); {
		if len(b)-at < f.end {
			return nil, errLegacyForm
		}
		target, next := at+int(native.Uint16(b[at+f.offsetsAt:])), at+int(native.Uint16(b[at+f.offsetsAt+2:]))
		if target < at+f.end || next < target+xtHeader || next > len(b) {
			return nil, errLegacyForm
		}
		e := legacyEntry{b[at : at+f.end], b[at+f.end : target], b[target:next], next}
		if hook, ok := starts[at]; ok {
			c = &KernelChain{Name: legacyChains[hook], Hook: hook, Prio: legacyPriorities[name], Type: reserved.Filter, Policy: VerdictAccept}
			if name == "nat" {
				c.Type = reserved.NAT
			}
		}
		if xtName(e.target) == "ERROR" { // the head of a chain, or the table's end
			c = &KernelChain{Name: cstr(e.target[xtHeader:]), Hook: -1}
			names[next] = c.Name
		} else if c != nil {
			rules[c] = append(rules[c], e)
		}
		at = next
	}
	for c, entries := range rules {
		t.Chains[c.Name] = c
		// The last entry is the policy, or returns.
		last := entries[len(entries)-1].target
		if c.Hook >= 0 && len(last) >= xtHeader+4 && int32(native.Uint32(last[xtHeader:])) == -VerdictDrop-1 {
			c.Policy = VerdictDrop
		}
		for i, e := range entries[:len(entries)-1] {
			exprs, err := f.exprs(e, names)
			if err != nil {
				return nil, err
			}
			c.Rules = append(c.Rules, KernelRule{Handle: uint64(i + 1), Exprs: exprs})
		}
	}
	return t, nil
}

// exprs returns an entry as the expressions of a rule.
func (f legacyFamily) exprs(e legacyEntry, chains map[int]string) ([]byte, error) {
	list := netlink.NewAttributeEncoder()
	add := func(xs ...expr.Any) {
		for _, x := range xs {
			list.Do(unix.NLA_F_NESTED|unix.NFTA_LIST_ELEM, func() ([]byte, error) { return expr.Marshal(byte(f.family), x) })
		}
	}
	xt := func(kind string, b []byte) {
		list.Nested(unix.NFTA_LIST_ELEM, func(x *netlink.AttributeEncoder) error {
			x.String(unix.NFTA_EXPR_NAME, kind)
			x.Nested(unix.NFTA_EXPR_DATA, func(d *netlink.AttributeEncoder) error {
				d.String(nftaMatchName, xtName(b))
				d.Bytes(nftaMatchInfo, b[xtHeader:])
				return nil
			})
			return nil
		})
	}
	add(f.headMatches(e.head)...)
	for b := e.matches; len(b) > 0; {
		if len(b) < xtHeader || int(native.Uint16(b)) < xtHeader || int(native.Uint16(b)) > len(b) {
			return nil, errLegacyForm
		}
		xt("match", b[:native.Uint16(b)])
		b = b[native.Uint16(b):]
	}
	if xtName(e.target) != "" {
		xt("target", e.target)
		return list.Encode()
	}
	if len(e.target) < xtHeader+4 {
		return nil, errLegacyForm
	}
	switch code := int(int32(native.Uint32(e.target[xtHeader:]))); {
	case code == -VerdictDrop-1:
		add(&expr.Verdict{Kind: expr.VerdictDrop})
	case code == -VerdictAccept-1:
		add(&expr.Verdict{Kind: expr.VerdictAccept})
	case code < 0:
		add(&expr.Verdict{Kind: expr.VerdictReturn})
	case code == e.next: // it only counts
	case e.head[f.flagsAt]&f.gotoFlag != 0:
		add(&expr.Verdict{Kind: expr.VerdictGoto, Chain: chains[code]})
	default:
		add(&expr.Verdict{Kind: expr.VerdictJump, Chain: chains[code]})
	}
	return list.Encode()
}

// headMatches returns what an ipt_ip or ip6t_ip6 asks of devices, addresses and the protocol.
func (f legacyFamily) headMatches(b []byte) (out []expr.Any) {
	const notIn, notSrc, notFragment, notProto, fragment = 0x01, 0x08, 0x20, 0x40, 0x01
	invert := b[f.flagsAt+1]
	is := func(not byte, data []byte) *expr.Cmp {
		c := &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data}
		if invert&not != 0 {
			c.Op = expr.CmpOpNeq
		}
		return c
	}
	n, devs := f.addrSize, b[4*f.addrSize:]
	for i, key := range []expr.MetaKey{expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME} {
		name, mask := devs[i*unix.IFNAMSIZ:][:unix.IFNAMSIZ], devs[(2+i)*unix.IFNAMSIZ:][:unix.IFNAMSIZ]
		if size := len(bytes.TrimRight(mask, "\x00")); size > 0 {
			out = append(out, &expr.Meta{Key: key, Register: 1}, is(notIn<<i, name[:size]))
		}
	}
	for i := range 2 {
		if addr, mask := b[i*n:][:n], b[(2+i)*n:][:n]; slices.Max(mask) != 0 {
			out = append(out, &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.srcAt + uint32(i*n), Len: uint32(n)},
				&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(n), Mask: mask, Xor: make([]byte, n)}, is(notSrc<<i, addr))
		}
	}
	if proto := native.Uint16(devs[4*unix.IFNAMSIZ:]); proto != 0 {
		out = append(out, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, is(notProto, []byte{byte(proto)}))
	}
	if n == 4 && b[f.flagsAt]&fragment != 0 && invert&notFragment == 0 { // its offset is not 0
		out = append(out, &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 6, Len: 2},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{0, 0}})
	}
	return out
}
