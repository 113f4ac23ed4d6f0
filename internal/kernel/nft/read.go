package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/userdata"
	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Table is a table as the kernel has it.
type Table struct {
	Family  nftables.TableFamily
	Name    string
	Dormant bool // none of its chains is used
	Legacy  bool // of iptables-legacy; a rule's handle is its position
	Chains  map[string]*KernelChain
	Sets    map[string]*KernelSet
}

// KernelChain is a chain as the kernel has it.
type KernelChain struct {
	Name   string
	Hook   int // NF_INET_…; -1: it is jumped to
	Prio   int32
	Type   string
	Policy uint32 // NF_ACCEPT or NF_DROP, of a chain with a hook
	Rules  []KernelRule

	Devices []string // at whose ingress or egress it is
}

// KernelRule is a rule as the kernel has it.
type KernelRule struct {
	Handle  uint64
	Comment string
	Exprs   []byte // NFTA_RULE_EXPRESSIONS

	original bool // it has noteOriginal
}

// KernelSet is a set or map as the kernel has it, without its elements.
type KernelSet struct {
	Name              string
	Flags             uint32 // NFT_SET_…
	KeyType, KeyLen   uint32
	DataType, DataLen uint32
	Fields            []uint32 // lengths of a concatenation's parts, where the set tells them

	noted bool // it has user data
}

// Elem is an element of a set.
type Elem struct {
	Key, Val []byte
	KeyEnd   []byte // of a range in a concatenation
	End      bool   // of an interval: the first key after it
	Verdict  int32  // of a map of verdicts, with Chain
	Chain    string
	Packets  uint64 // of its counter
}

// Each calls fn for each netlink attribute in b, until one does not fit.
// What the kernel sends is well-formed; nothing here trusts it to be.
func Each(b []byte, fn func(typ uint16, v []byte)) {
	for len(b) >= 4 {
		l := int(binary.NativeEndian.Uint16(b))
		if l < 4 || l > len(b) {
			return
		}
		fn(binary.NativeEndian.Uint16(b[2:])&nl.AttrTypeMask, b[4:l])
		b = b[min((l+3)&^3, len(b)):]
	}
}

// Attr returns the netlink attribute that a path of types leads to; nil if there is none.
func Attr(b []byte, path ...uint16) []byte {
	for _, typ := range path {
		var found []byte
		Each(b, func(t uint16, v []byte) {
			if t == typ && found == nil {
				found = v
			}
		})
		b = found
	}
	return b
}

// u32of reads an attribute of 32 bits in network order; 0 if it is missing.
func u32of(b []byte) uint32 {
	if len(b) != 4 {
		return 0
	}
	return binary.BigEndian.Uint32(b)
}

func cstr(b []byte) string {
	s, _, _ := strings.Cut(string(b), "\x00")
	return s
}

// Request runs one nfnetlink request, and returns the messages of the answer without
// their nfgenmsg headers.
func Request(family uint8, subsys, msg, flags int, as ...*vnl.RtAttr) ([][]byte, error) {
	return nl.Dump(func() ([][]byte, error) {
		req := vnl.NewNetlinkRequest(subsys<<8|msg, flags)
		req.AddData(&vnl.Nfgenmsg{NfgenFamily: family, Version: unix.NFNETLINK_V0})
		for _, a := range as {
			req.AddData(a)
		}
		out, err := req.Execute(unix.NETLINK_NETFILTER, 0)
		for i, m := range out {
			out[i] = m[min(vnl.SizeofNfgenmsg, len(m)):]
		}
		return out, err
	})
}

func dump(f nftables.TableFamily, msg int, as ...*vnl.RtAttr) ([][]byte, error) {
	out, err := Request(uint8(f), unix.NFNL_SUBSYS_NFTABLES, msg, unix.NLM_F_DUMP, as...)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return out, err
}

func str(typ int, s string) *vnl.RtAttr { return vnl.NewRtAttr(typ, vnl.ZeroTerminated(s)) }

// Read reads a table with its chains, rules and sets; nil if it is absent.
func Read(f nftables.TableFamily, name string) (*Table, error) {
	msgs, err := Request(uint8(f), unix.NFNL_SUBSYS_NFTABLES, unix.NFT_MSG_GETTABLE, unix.NLM_F_ACK, str(unix.NFTA_TABLE_NAME, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up nftables table %s: %w", name, err)
	}
	t := newTable(f, name)
	for _, m := range msgs {
		t.Dormant = u32of(Attr(m, unix.NFTA_TABLE_FLAGS))&unix.NFT_TABLE_F_DORMANT != 0
	}
	return t, fill(f, name, map[string]*Table{name: t})
}

// ReadAll reads all tables of the families that packets meet in the IP stack.
func ReadAll() ([]*Table, error) { return readFamilies(ipFamilies...) }

var ipFamilies = []nftables.TableFamily{nftables.TableFamilyINet, nftables.TableFamilyIPv4, nftables.TableFamilyIPv6}

func readFamilies(families ...nftables.TableFamily) ([]*Table, error) {
	var out []*Table
	for _, f := range families {
		msgs, err := dump(f, unix.NFT_MSG_GETTABLE)
		if err != nil {
			return nil, fmt.Errorf("list nftables tables: %w", err)
		}
		tables := map[string]*Table{}
		for _, m := range msgs {
			t := newTable(f, cstr(Attr(m, unix.NFTA_TABLE_NAME)))
			t.Dormant = u32of(Attr(m, unix.NFTA_TABLE_FLAGS))&unix.NFT_TABLE_F_DORMANT != 0
			tables[t.Name] = t
			out = append(out, t)
		}
		if len(tables) > 0 {
			if err := fill(f, "", tables); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

func newTable(f nftables.TableFamily, name string) *Table {
	return &Table{Family: f, Name: name, Chains: map[string]*KernelChain{}, Sets: map[string]*KernelSet{}}
}

// fill reads chains, rules and sets of tables of one family; of the one that is named,
// unless only is empty.
func fill(f nftables.TableFamily, only string, tables map[string]*Table) error {
	of := func(typ int) []*vnl.RtAttr {
		if only == "" {
			return nil
		}
		return []*vnl.RtAttr{str(typ, only)}
	}
	msgs, err := dump(f, unix.NFT_MSG_GETCHAIN)
	if err != nil {
		return fmt.Errorf("list nftables chains: %w", err)
	}
	addChains(msgs, tables)
	if msgs, err = dump(f, unix.NFT_MSG_GETRULE, of(unix.NFTA_RULE_TABLE)...); err != nil {
		return fmt.Errorf("list nftables rules: %w", err)
	}
	addRules(msgs, tables)
	if msgs, err = dump(f, unix.NFT_MSG_GETSET, of(unix.NFTA_SET_TABLE)...); err != nil {
		return fmt.Errorf("list nftables sets: %w", err)
	}
	for _, m := range msgs {
		s := &KernelSet{}
		var t *Table
		Each(m, func(typ uint16, v []byte) {
			switch typ {
			case unix.NFTA_SET_TABLE:
				t = tables[cstr(v)]
			case unix.NFTA_SET_NAME:
				s.Name = cstr(v)
			case unix.NFTA_SET_FLAGS:
				s.Flags = u32of(v)
			case unix.NFTA_SET_KEY_TYPE:
				s.KeyType = u32of(v)
			case unix.NFTA_SET_KEY_LEN:
				s.KeyLen = u32of(v)
			case unix.NFTA_SET_DATA_TYPE:
				s.DataType = u32of(v)
			case unix.NFTA_SET_DATA_LEN:
				s.DataLen = u32of(v)
			case unix.NFTA_SET_USERDATA:
				s.noted = len(v) > 0
			case unix.NFTA_SET_DESC:
				Each(Attr(v, nftables.NFTA_SET_DESC_CONCAT), func(_ uint16, f []byte) { s.Fields = append(s.Fields, u32of(Attr(f, 1))) }) // NFTA_SET_FIELD_LEN
			}
		})
		if t != nil {
			t.Sets[s.Name] = s
		}
	}
	return nil
}

func addChains(msgs [][]byte, tables map[string]*Table) {
	for _, m := range msgs {
		c := &KernelChain{Hook: -1}
		var t *Table
		Each(m, func(typ uint16, v []byte) {
			switch typ {
			case unix.NFTA_CHAIN_TABLE:
				t = tables[cstr(v)]
			case unix.NFTA_CHAIN_NAME:
				c.Name = cstr(v)
			case unix.NFTA_CHAIN_TYPE:
				c.Type = cstr(v)
			case unix.NFTA_CHAIN_POLICY:
				c.Policy = u32of(v)
			case unix.NFTA_CHAIN_HOOK:
				c.Hook = int(u32of(Attr(v, unix.NFTA_HOOK_HOOKNUM)))
				c.Prio = int32(u32of(Attr(v, unix.NFTA_HOOK_PRIORITY)))
				c.Devices = hookDevices(v)
			}
		})
		if t != nil {
			t.Chains[c.Name] = c
		}
	}
}

func addRules(msgs [][]byte, tables map[string]*Table) {
	for _, m := range msgs {
		var r KernelRule
		var t *Table
		chain := ""
		Each(m, func(typ uint16, v []byte) {
			switch typ {
			case unix.NFTA_RULE_TABLE:
				t = tables[cstr(v)]
			case unix.NFTA_RULE_CHAIN:
				chain = cstr(v)
			case unix.NFTA_RULE_HANDLE:
				if len(v) == 8 {
					r.Handle = binary.BigEndian.Uint64(v)
				}
			case unix.NFTA_RULE_USERDATA:
				r.Comment, _ = userdata.GetString(v, userdata.TypeComment)
				r.original = userdata.Get(v, noteOriginal) != nil
			case unix.NFTA_RULE_EXPRESSIONS:
				r.Exprs = v
			}
		})
		if t != nil && t.Chains[chain] != nil {
			t.Chains[chain].Rules = append(t.Chains[chain].Rules, r)
		}
	}
}

// SetNames lists the sets that the rule looks up, in order.
func (r KernelRule) SetNames() []string {
	var out []string
	r.Each(func(name string, data []byte) {
		if name == "lookup" {
			out = append(out, cstr(Attr(data, unix.NFTA_LOOKUP_SET)))
		}
	})
	return out
}

// Count returns what the rule's counter has; zeros if it has none.
func (r KernelRule) Count() (packets, bytes uint64) {
	r.Each(func(name string, data []byte) {
		if p, b := Attr(data, unix.NFTA_COUNTER_PACKETS), Attr(data, unix.NFTA_COUNTER_BYTES); name == "counter" && len(p) == 8 && len(b) == 8 {
			packets, bytes = packets+binary.BigEndian.Uint64(p), bytes+binary.BigEndian.Uint64(b)
		}
	})
	return packets, bytes
}

// Each calls fn with the name and the attributes of each expression.
func (r KernelRule) Each(fn func(name string, data []byte)) {
	Each(r.Exprs, func(_ uint16, e []byte) { fn(cstr(Attr(e, unix.NFTA_EXPR_NAME)), Attr(e, unix.NFTA_EXPR_DATA)) })
}

// ErrNoSet tells that a set doesn't exist.
var ErrNoSet = errors.New("nftables set does not exist")

// Elems reads the elements of a set; [ErrNoSet] if the set or its table is absent.
func Elems(f nftables.TableFamily, table, set string) ([]Elem, error) {
	msgs, err := Request(uint8(f), unix.NFNL_SUBSYS_NFTABLES, unix.NFT_MSG_GETSETELEM, unix.NLM_F_DUMP,
		str(unix.NFTA_SET_ELEM_LIST_TABLE, table), str(unix.NFTA_SET_ELEM_LIST_SET, set))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("set %s: %w", set, ErrNoSet)
	}
	if err != nil {
		return nil, fmt.Errorf("list nftables set %s: %w", set, err)
	}
	return parseElems(msgs), nil
}

func parseElems(msgs [][]byte) (out []Elem) {
	for _, m := range msgs {
		Each(Attr(m, unix.NFTA_SET_ELEM_LIST_ELEMENTS), func(_ uint16, v []byte) {
			var e Elem
			Each(v, func(t uint16, v []byte) {
				switch t {
				case unix.NFTA_SET_ELEM_KEY:
					e.Key = Attr(v, unix.NFTA_DATA_VALUE)
				case nftables.NFTA_SET_ELEM_KEY_END:
					e.KeyEnd = Attr(v, unix.NFTA_DATA_VALUE)
				case unix.NFTA_SET_ELEM_EXPR:
					if n := Attr(Attr(v, unix.NFTA_EXPR_DATA), unix.NFTA_COUNTER_PACKETS); len(n) == 8 && cstr(Attr(v, unix.NFTA_EXPR_NAME)) == "counter" {
						e.Packets = binary.BigEndian.Uint64(n)
					}
				case unix.NFTA_SET_ELEM_FLAGS:
					e.End = u32of(v)&unix.NFT_SET_ELEM_INTERVAL_END != 0
				case unix.NFTA_SET_ELEM_DATA:
					e.Val = Attr(v, unix.NFTA_DATA_VALUE)
					if w := Attr(v, unix.NFTA_DATA_VERDICT); w != nil {
						e.Verdict, e.Chain = int32(u32of(Attr(w, unix.NFTA_VERDICT_CODE))), cstr(Attr(w, unix.NFTA_VERDICT_CHAIN))
					}
				}
			})
			out = append(out, e)
		})
	}
	return out
}

// Has tells whether a set has an element with the key. It is false if the set or its
// table is absent.
func Has(f nftables.TableFamily, table, set string, key []byte) (bool, error) {
	found, err := Find(f, table, set, key)
	return len(found) > 0, err
}

// Find returns the element of a set that has a key. There is none if the set or its table is absent.
func Find(f nftables.TableFamily, table, set string, key []byte) ([]Elem, error) {
	list := vnl.NewRtAttr(unix.NLA_F_NESTED|unix.NFTA_SET_ELEM_LIST_ELEMENTS, nil)
	elem := list.AddRtAttr(unix.NLA_F_NESTED|unix.NFTA_LIST_ELEM, nil)
	elem.AddRtAttr(unix.NLA_F_NESTED|unix.NFTA_SET_ELEM_KEY, nil).AddRtAttr(unix.NFTA_DATA_VALUE, key)
	msgs, err := Request(uint8(f), unix.NFNL_SUBSYS_NFTABLES, unix.NFT_MSG_GETSETELEM, unix.NLM_F_ACK,
		str(unix.NFTA_SET_ELEM_LIST_TABLE, table), str(unix.NFTA_SET_ELEM_LIST_SET, set), list)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up in nftables set %s: %w", set, err)
	}
	return parseElems(msgs), nil
}

// Handles lists the handles of a chain's rules; none if it is absent.
//
// A rule with a map of its own can't be replaced in one transaction without a
// gap. Packets that are at the old rule keep to it, but the kernel takes the
// map's elements from them as soon as the new generation begins
// (nft_map_deactivate in net/netfilter/nf_tables_api.c): for less than a
// microsecond they find no element, and the rule does not match. So the new
// rule is put before the old ones, which are deleted by their handles, after a
// [Grace], when no packet can be at them any more.
func Handles(f nftables.TableFamily, table, chain string) ([]uint64, error) {
	msgs, err := dump(f, unix.NFT_MSG_GETRULE, str(unix.NFTA_RULE_TABLE, table), str(unix.NFTA_RULE_CHAIN, chain))
	if err != nil {
		return nil, fmt.Errorf("list nftables rules of %s, chain %s: %w", table, chain, err)
	}
	var out []uint64
	for _, m := range msgs {
		if h := Attr(m, unix.NFTA_RULE_HANDLE); len(h) == 8 {
			out = append(out, binary.BigEndian.Uint64(h))
		}
	}
	return out, nil
}

// Grace returns when every packet that was in the kernel's hands at the call has
// left its netfilter hook: the hooks run in RCU read-side critical sections, and
// membarrier(2) waits for all of these on every processor, 8 to 16 ms. A
// kernel without the call (CONFIG_MEMBARRIER, or nohz_full is in use) is not
// waited for: what it guards against takes less than a microsecond there.
func Grace() {
	_, _, _ = unix.Syscall(unix.SYS_MEMBARRIER, membarrierGlobal, 0, 0)
}

// membarrierGlobal is MEMBARRIER_CMD_GLOBAL of linux/membarrier.h.
const membarrierGlobal = 1

// TableName names a table of a namespace.
type TableName struct {
	Family nftables.TableFamily
	Name   string
}

// String returns the name with its family, as nft(8) has it.
func (t TableName) String() string { return FamilyName(t.Family) + " " + t.Name }

// Tables lists all tables of the namespace.
func Tables() ([]TableName, error) {
	msgs, err := nl.Dump(func() ([][]byte, error) {
		req := vnl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETTABLE, unix.NLM_F_DUMP)
		req.AddData(&vnl.Nfgenmsg{NfgenFamily: unix.AF_UNSPEC, Version: unix.NFNETLINK_V0})
		return req.Execute(unix.NETLINK_NETFILTER, 0)
	})
	if err != nil {
		return nil, fmt.Errorf("list nftables tables: %w", err)
	}
	var out []TableName
	for _, m := range msgs {
		if len(m) > vnl.SizeofNfgenmsg {
			out = append(out, TableName{nftables.TableFamily(m[0]), cstr(Attr(m[vnl.SizeofNfgenmsg:], unix.NFTA_TABLE_NAME))})
		}
	}
	return out, nil
}

// FamilyName returns the word of nft(8) for a family.
func FamilyName(f nftables.TableFamily) string {
	switch f {
	case nftables.TableFamilyINet:
		return "inet"
	case nftables.TableFamilyIPv4:
		return "ip"
	case nftables.TableFamilyIPv6:
		return "ip6"
	case nftables.TableFamilyARP:
		return "arp"
	case nftables.TableFamilyBridge:
		return "bridge"
	case nftables.TableFamilyNetdev:
		return "netdev"
	}
	return fmt.Sprint(f)
}

// String returns the table's name with its family, as nft(8) has it.
func (t *Table) String() string {
	return FamilyName(t.Family) + " " + strings.TrimSuffix(t.Name, ownedSuffix)
}

// ReadChain reads one chain with its rules; nil if it or its table is absent.
func ReadChain(f nftables.TableFamily, table, name string) (*KernelChain, error) {
	msgs, err := Request(uint8(f), unix.NFNL_SUBSYS_NFTABLES, unix.NFT_MSG_GETCHAIN, unix.NLM_F_ACK,
		str(unix.NFTA_CHAIN_TABLE, table), str(unix.NFTA_CHAIN_NAME, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up nftables chain %s: %w", name, err)
	}
	tables := map[string]*Table{table: newTable(f, table)}
	addChains(msgs, tables)
	if msgs, err = dump(f, unix.NFT_MSG_GETRULE, str(unix.NFTA_RULE_TABLE, table), str(unix.NFTA_RULE_CHAIN, name)); err != nil {
		return nil, fmt.Errorf("list nftables rules of chain %s: %w", name, err)
	}
	addRules(msgs, tables)
	return tables[table].Chains[name], nil
}

// HasTable reports whether a table exists.
func HasTable(f nftables.TableFamily, name string) (bool, error) {
	_, err := Request(uint8(f), unix.NFNL_SUBSYS_NFTABLES, unix.NFT_MSG_GETTABLE, unix.NLM_F_ACK, str(unix.NFTA_TABLE_NAME, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("look up nftables table %s: %w", name, err)
	}
	return err == nil, nil
}
