package nft

import (
	"errors"
	"slices"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// fam is a family's part of the data path: whether it is IPv6. Each has tables of its own, of
// the same names.
type fam bool

func famOf(o ingress.Object) fam { return fam(ingress.Is6(o)) }

// families are both.
var families = []fam{false, true}

func (f fam) nft() nftables.TableFamily {
	if f {
		return nftables.TableFamilyIPv6
	}
	return nftables.TableFamilyIPv4
}

// af is the family's number for netlink.
func (f fam) af() int { return int(f.nft()) } // NFPROTO_IPV4 is AF_INET, NFPROTO_IPV6 is AF_INET6

// table reads one of our tables; nil if it has no chains.
func (f fam) table(name string) (*nft.Table, error) {
	t, err := nft.Read(f.nft(), name)
	if t != nil && len(t.Chains) == 0 {
		t = nil
	}
	return t, err
}

// elem is an element of a set or map.
type elem struct {
	set      string
	key, val []byte
	chain    string // of a verdict
}

// elems reads the elements of a set by their keys; none if it is absent.
func (f fam) elems(table, name string) (map[string]elem, error) {
	es, err := nft.Elems(f.nft(), table, name)
	if errors.Is(err, nft.ErrNoSet) {
		return nil, nil
	}
	out := map[string]elem{}
	for _, e := range es {
		out[string(e.Key)] = elem{set: name, key: e.Key, val: e.Val, chain: e.Chain}
	}
	return out, err
}

// sets are the elements of some sets, by set and key.
type sets map[string]map[string]elem

// readSets reads those of some sets that a table has.
func (f fam) readSets(t *nft.Table, names ...string) (out sets, err error) {
	out = sets{}
	for _, name := range names {
		if t.Sets[name] != nil && err == nil {
			out[name], err = f.elems(t.Name, name)
		}
	}
	return out, err
}

// keys returns the keys that any of the sets has.
func (s sets) keys() map[string]bool {
	out := map[string]bool{}
	for _, es := range s {
		for key := range es {
			out[key] = true
		}
	}
	return out
}

// match reports whether the sets have all elements of there, and no key of gone.
func (s sets) match(there, gone []elem) bool {
	return !slices.ContainsFunc(there, func(e elem) bool {
		is, ok := s[e.set][string(e.key)]
		return !ok || string(is.val) != string(e.val)
	}) && !slices.ContainsFunc(gone, func(e elem) bool { return s[e.set][string(e.key)].key != nil })
}

// put sets elements, replacing those of the same key, in one transaction.
func (f fam) put(table string, es ...elem) error {
	return f.change(table, es, true)
}

// remove deletes elements; those that are absent, or whose table is, are no
// error.
func (f fam) remove(table string, es ...elem) error {
	return f.change(table, es, false)
}

// change looks each element up, because reading a set costs by its size. It tries many without looking first. That fails
// when one is there with another value, or not at all, and the kernel then takes as long as for hundreds of lookups.
func (f fam) change(table string, es []elem, add bool) error {
	const few = 16
	if len(es) > few {
		t := nft.Begin(f.nft(), table)
		for _, e := range es {
			e.change(t, add)
		}
		if t.Commit() == nil {
			return nil
		}
	}
	t := nft.Begin(f.nft(), table)
	for _, e := range es {
		old, err := nft.Find(f.nft(), table, e.set, e.key)
		if err != nil {
			return err
		}
		there := len(old) > 0
		same := there && string(old[0].Val) == string(e.val) && old[0].Chain == e.chain
		if there && (!add || !same) {
			e.change(t, false)
		}
		if add && !same {
			e.change(t, true)
		}
	}
	return t.Commit()
}

func (e elem) change(t *nft.Tx, add bool) {
	switch x := (nftables.SetElement{Key: e.key, Val: e.val}); {
	case !add:
		t.DelElems(e.set, nft.Key(e.key))
	case e.chain != "":
		t.AddElems(e.set, nft.To(e.key, e.chain))
	default:
		t.AddElems(e.set, x)
	}
}

// delTable deletes a table; one that is absent is no error.
func (f fam) delTable(name string) error { return nft.DelTable(f.nft(), name) }
