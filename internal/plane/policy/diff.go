package policy

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
)

// Verb of an operation.
type Verb string

// Verbs.
const (
	Put    Verb = "put"    // make the table, or mend it: all of Network
	Change Verb = "change" // in one transaction
	Delete Verb = "delete" // remove the table
)

// Op is one operation on one network's table. It implements reconcile.Op.
type Op struct {
	Verb     Verb
	Network  Network // as wanted
	Lists    []List  // to write, as they are in Network
	DelLists []List
	Add, Del []Entry
}

var _ reconcile.Op = Op{}

// Owner implements reconcile.Owned.
func (o Op) Owner() objects.Owner {
	return objects.Owner{Kind: objects.Network, ID: o.Network.ID, Name: o.Network.Name}
}

// Object implements reconcile.Op.
func (o Op) Object() string { return o.Owner().String() + ": policy" }

// String implements reconcile.Op.
func (o Op) String() string {
	s := fmt.Sprintf("%s: %s policy", o.Owner(), o.Verb)
	if o.Verb == Change {
		s += fmt.Sprintf(": lists: %d written, %d removed; addresses: %d added, %d removed", len(o.Lists), len(o.DelLists), len(o.Add), len(o.Del))
	}
	return s
}

// Diff returns the operations that take have to want. While want isn't complete, nothing is
// taken away but what an address was allowed that belongs to something else now: tasks and
// services may be missing. The time is always zero.
func Diff(want, have State, _ time.Time) ([]reconcile.Op, time.Time) {
	var ops []reconcile.Op
	for _, w := range want.Networks {
		h, _ := have.Network(w.ID)
		if !w.Policed {
			if h.Policed && want.Complete {
				ops = append(ops, Op{Verb: Delete, Network: w})
			}
			continue
		}
		if !want.Complete {
			w = merge(w, h)
		}
		if !h.Policed || h.Fault != "" {
			ops = append(ops, Op{Verb: Put, Network: w})
		} else if o := Between(w, h); len(o.Lists)+len(o.DelLists)+len(o.Add)+len(o.Del) > 0 {
			ops = append(ops, o)
		}
	}
	return ops, time.Time{}
}

// Between returns the Change from h to w.
func Between(w, h Network) Op {
	o := Op{Verb: Change, Network: w}
	if shared(w.Lists, h.Lists) && shared(w.Entries, h.Entries) {
		return o
	}
	for l, rules := range w.Lists {
		if is, ok := h.Lists[l]; !ok || is != rules {
			o.Lists = append(o.Lists, l)
		}
	}
	for l := range h.Lists {
		if _, ok := w.Lists[l]; !ok {
			o.DelLists = append(o.DelLists, l)
		}
	}
	for e := range w.Entries {
		if !h.Entries[e] {
			o.Add = append(o.Add, e)
		}
	}
	unwanted := len(h.Entries) - len(w.Entries) + len(o.Add)
	for e := range h.Entries {
		if len(o.Del) == unwanted {
			break
		} else if !w.Entries[e] {
			o.Del = append(o.Del, e)
		}
	}
	slices.SortFunc(o.Lists, List.compare)
	slices.SortFunc(o.DelLists, List.compare)
	slices.SortFunc(o.Add, compare)
	slices.SortFunc(o.Del, compare)
	return o
}

// merge adds to w what only h has, but for addresses that w knows.
func merge(w, h Network) Network {
	w.Lists, w.Entries = maps.Clone(w.Lists), maps.Clone(w.Entries)
	for l, rules := range h.Lists {
		if _, ok := w.Lists[l]; !ok {
			w.Lists[l] = rules
		}
	}
	known := map[netip.Addr]bool{}
	for e := range w.Entries {
		known[e.Addr] = e.Addr.IsValid()
	}
	for e := range h.Entries {
		if !known[e.Addr] {
			w.Entries[e] = true
		}
	}
	return w
}

func (l List) compare(o List) int {
	return cmp.Or(strings.Compare(string(l.Way), string(o.Way)), strings.Compare(l.ID, o.ID))
}

func compare(a, b Entry) int { return cmp.Or(a.compare(b.List), a.Addr.Compare(b.Addr)) }
