package nft

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/policy"
)

// reading is what was last read of a namespace.
type reading struct {
	stamp nl.Stamp
	due   time.Time // when it is read again, noticed or not
	want  map[policy.List]string
	have  policy.Network
	jumps map[jump]policy.List // the elements of the maps
}

// jump is an address in one of the maps.
type jump struct {
	kind string
	addr netip.Addr
}

// other stands for the rules of a list that is not as wanted.
const other = "?"

// listCost is how many routes take as long to read as a list with its chains and sets.
const listCost = 30

// bare is a network without anything that was wanted, or found, of it.
func bare(w policy.Network) policy.Network {
	return policy.Network{ID: w.ID, Name: w.Name, Netns: w.Netns, Deny: w.Deny, Subnets: w.Subnets, Gateways: w.Gateways}
}

// observe returns the table of a network. It reads again only the parts that notices have named, if it can.
func (d *Dataplane) observe(w policy.Network, now time.Time) (policy.Network, error) {
	stamp, noticed := d.cfg.Notices.At(w.Netns, policy.Table)
	r := d.read[w.Netns]
	delete(d.read, w.Netns)
	var err error
	if p, ok := r.stale(w, stamp, now); !ok {
		r = &reading{due: nl.NextSweep(now, listCost*len(w.Lists)+len(w.Entries)/2)}
		err = nl.Do(w.Netns, func() error { return r.readAll(w) })
	} else if p.size() > 0 {
		err = nl.Do(w.Netns, func() error { return r.readParts(w, p) })
	}
	if r.have.Equal(w) {
		r.have = w // shared maps need no comparison in later passes
	}
	if r.stamp, r.want = stamp, w.Lists; err == nil && noticed {
		d.read[w.Netns] = r
	}
	return r.have, err
}

// parts of a table.
type parts struct {
	lists map[policy.List]bool
	sets  map[string]bool // IDs of the services whose sets have come or gone
	elems map[element]bool
}

type element struct {
	set  string
	addr netip.Addr
}

// maxParts is how many parts are read one by one at most.
const maxParts = 200

func (p parts) size() int { return len(p.lists) + len(p.sets) + len(p.elems) }

// stale returns the parts to read again, or false if that is all.
func (r *reading) stale(w policy.Network, stamp nl.Stamp, now time.Time) (parts, bool) {
	p := parts{map[policy.List]bool{}, map[string]bool{}, map[element]bool{}}
	if r == nil || !now.Before(r.due) || !r.have.Is(w) {
		return p, false
	}
	events, logged := stamp.Events(r.stamp)
	if !logged && stamp.Table(r.stamp) {
		return p, false
	}
	for _, e := range events {
		if e.Table != policy.Table {
			continue
		}
		kind, id, ours := setKind(e.Set)
		a, keyed := netip.AddrFromSlice(e.Key)
		switch {
		case isList(e.Chain):
			p.lists[listOf(e.Chain)] = true
		case ours && keyed:
			p.elems[element{e.Set, a}] = true
		case kind == setService && e.Key == nil && slices.Contains(familiesOf(w), strings.HasSuffix(e.Set, "-6")):
			p.sets[id] = true
		default:
			return p, false
		}
	}
	// A chain is read as the rules that are wanted of it, or as others.
	changed := policy.Between(policy.Network{Lists: w.Lists}, policy.Network{Lists: r.want})
	for _, l := range slices.Concat(changed.Lists, changed.DelLists) {
		if _, there := r.have.Lists[l]; there {
			p.lists[l] = true
		}
	}
	return p, p.size() == 0 || p.size() <= maxParts && r.have.Policed && r.have.Fault == ""
}

// setKind returns which of our sets or maps has a name, and the service of a service's set.
func setKind(set string) (kind, service string, ours bool) {
	kind = strings.TrimSuffix(set, "-6")
	if service, ok := strings.CutPrefix(kind, setService); ok {
		return setService, service, true
	}
	return kind, "", kind == setTasks || kind == mapTo || kind == mapFrom
}

// listOf returns the list that a chain belongs to.
func listOf(chain string) policy.List {
	way, id, _ := strings.Cut(chain, "-")
	return policy.List{Way: policy.Way(way), ID: id}
}

// readAll reads the table of the current namespace.
func (r *reading) readAll(w policy.Network) error {
	r.have, r.jumps = bare(w), map[jump]policy.List{}
	t, err := nft.Read(family, policy.Table)
	if err != nil || t == nil {
		return err
	}
	h := &r.have
	h.Policed, h.Fault = true, ruleset(w).Fault(t)
	h.Lists, h.Entries = map[policy.List]string{}, map[policy.Entry]bool{}
	for name, c := range t.Chains {
		if isList(name) {
			h.Lists[listOf(name)] = rulesOf(w, listOf(name), c)
		}
	}
	for set := range t.Sets {
		kind, id, ours := setKind(set)
		if kind == setService {
			if h.Entries[policy.Entry{List: policy.List{ID: id}}] = true; !slices.Contains(familiesOf(w), strings.HasSuffix(set, "-6")) {
				h.Fault = "set " + set + " is of an IP version that the network hasn't"
				continue
			}
		}
		if ours {
			if _, err := r.readSet(set); err != nil {
				return err
			}
		}
	}
	return nil
}

// rulesOf returns the rules that are wanted of a list, if its chain has them.
func rulesOf(w policy.Network, l policy.List, c *nft.KernelChain) string {
	same := func(k nft.KernelRule, r nft.Rule) bool { return k.Comment == r.Comment }
	if rules, ok := w.Lists[l]; ok && slices.EqualFunc(c.Rules, list(w, l), same) {
		return rules
	}
	return other
}

// readSet adds the elements of a set, and reports whether it exists.
func (r *reading) readSet(set string) (bool, error) {
	es, err := nft.Elems(family, policy.Table, set)
	if errors.Is(err, nft.ErrNoSet) {
		return false, nil
	}
	for _, e := range es {
		r.add(set, e)
	}
	return true, err
}

// add adds an element of a set.
func (r *reading) add(set string, e nft.Elem) {
	kind, id, _ := setKind(set)
	a, ok := netip.AddrFromSlice(e.Key)
	way, _, _ := strings.Cut(e.Chain, "-")
	switch {
	case !ok:
		r.have.Fault = "set " + set + " has an element that is not ours"
	case kind == setService || kind == setTasks:
		r.have.Entries[policy.Entry{List: policy.List{ID: id}, Addr: a}] = true
	case way != kind:
		r.have.Fault = "map " + set + " leads to chain " + e.Chain
	default:
		r.jumps[jump{kind, a}] = listOf(e.Chain)
		r.have.Entries[policy.Entry{List: listOf(e.Chain), Addr: a}] = true
	}
}

// remove is the inverse of add.
func (r *reading) remove(e element) {
	kind, id, _ := setKind(e.set)
	if kind == setService || kind == setTasks {
		delete(r.have.Entries, policy.Entry{List: policy.List{ID: id}, Addr: e.addr})
	} else if l, ok := r.jumps[jump{kind, e.addr}]; ok {
		delete(r.jumps, jump{kind, e.addr})
		delete(r.have.Entries, policy.Entry{List: l, Addr: e.addr})
	}
}

// readParts reads some parts of the current namespace's table again.
func (r *reading) readParts(w policy.Network, p parts) error {
	h := &r.have
	h.Entries = maps.Clone(h.Entries) // a State has it
	if len(p.lists) > 0 {
		h.Lists = maps.Clone(h.Lists)
	}
	for l := range p.lists {
		if err := r.readList(w, l); err != nil {
			return err
		}
	}
	if len(p.sets) > 0 {
		maps.DeleteFunc(h.Entries, func(e policy.Entry, _ bool) bool { return e.Way == "" && p.sets[e.ID] })
	}
	for id := range p.sets {
		for _, v6 := range familiesOf(w) {
			there, err := r.readSet(name(setService+id, v6))
			if err != nil {
				return err
			} else if there {
				h.Entries[policy.Entry{List: policy.List{ID: id}}] = true
			}
		}
	}
	for e := range p.elems {
		found, err := nft.Find(family, policy.Table, e.set, e.addr.AsSlice())
		if err != nil {
			return err
		}
		r.remove(e)
		for _, x := range found {
			r.add(e.set, x)
		}
	}
	return nil
}

func (r *reading) readList(w policy.Network, l policy.List) error {
	c, err := nft.ReadChain(family, policy.Table, chainOf(l))
	if err != nil {
		return err
	}
	if delete(r.have.Lists, l); c != nil {
		r.have.Lists[l] = rulesOf(w, l, c)
	}
	return nil
}
