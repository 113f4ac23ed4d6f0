package ingress

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
)

// Verb of an operation.
type Verb string

// Verbs.
const (
	Put    Verb = "put"    // make Object, or mend it
	Delete Verb = "delete" // remove Object, as it was observed
	Refuse Verb = "refuse" // fail, because of the Holder that Object is
)

// Op is one operation. It implements reconcile.Op.
type Op struct {
	Verb   Verb
	Target Object
	Have   Object // of the same key, as observed; or nil
	// More are ports of the same owner, or entries of the same network, that
	// Verb is for as well: looking for the connections of one port costs as
	// much as for those of a thousand. One that fails must not keep the others.
	More []Object

	owner objects.Owner
}

// Each lists Target and More.
func (o Op) Each() []Object { return append([]Object{o.Target}, o.More...) }

// many is how many there are before they share operations; up to that, status
// tells of each.
const many = 16

var _ reconcile.Op = Op{}

// Owner implements reconcile.Owned.
func (o Op) Owner() objects.Owner { return o.owner }

// Object implements reconcile.Op: "service NAME: …", "task NAME: …",
// "network NAME: …" or "node: …".
func (o Op) Object() string {
	s := o.owner.String() + ": " + o.Target.label()
	if len(o.More) > 0 {
		s += fmt.Sprintf(" and %d more", len(o.More))
	}
	return s
}

// String implements reconcile.Op.
func (o Op) String() string {
	s := o.owner.String() + ": " + string(o.Verb) + " " + o.Target.String()
	if len(o.More) > 0 {
		s += fmt.Sprintf(" and %d more", len(o.More))
	}
	return s
}

// Diff returns the operations that take have to want, in the order to apply
// them: first what is to be made or mended, in the order in which one needs the
// other, then what is to go, in the reverse order. Nothing goes while want is
// not complete. A port that another program holds is taken back, and its
// operation fails in each pass until the program lets it go. One that it holds at one
// address only is left to it there; that fails as well, but for the loopback
// addresses, where programs serve their own machine. The time is always
// zero: nothing here waits for a moment.
func Diff(want, have State, _ time.Time) ([]reconcile.Op, time.Time) {
	if want.Same(have.Set) {
		return nil, time.Time{}
	}
	held := map[any]bool{}
	var put, del, refuse []Object
	wanted := want
	for _, o := range have.All() {
		h, ok := o.(Holder)
		if !ok || want.Get(h.Key().(holderKey).portKey) == nil {
			continue
		}
		if !h.At.IsValid() {
			held[h.Key().(holderKey).portKey] = true
		} else {
			if wanted.Len() == want.Len() {
				wanted.Set = want.Copy()
			}
			wanted.Add(Kept{Addr: h.At, Published: h.Published, Protocol: h.Protocol})
		}
		// Most programs take both families by one socket, which is told of once.
		twin := h
		twin.V6 = false
		if !h.At.IsLoopback() && !(h.V6 && !h.At.IsValid() && have.Get(twin.Key()) != nil) {
			refuse = append(refuse, h)
		}
	}
	want = wanted
	// A table that is written anew is empty.
	type place struct {
		netns string
		v6    bool
	}
	at := func(o Object) place { return place{o.place(), Is6(o)} }
	emptied := map[place]bool{}
	for k, w := range want.All() {
		if h := have.Get(k); w.rank() == rankTable && h != nil && h != w {
			emptied[at(w)] = true
		}
	}
	for k, w := range want.All() {
		h := have.Get(k)
		if held[k] {
			if h != nil {
				del = append(del, h)
			}
			continue
		}
		if h != w || w.rank() > rankSetting && emptied[at(w)] {
			put = append(put, w)
		}
	}
	if want.Complete {
		for k, h := range have.All() {
			if _, ok := h.(Holder); !ok && want.Get(k) == nil {
				del = append(del, h)
			}
		}
	}
	making.Sort(put)
	making.Sort(del)
	making.Sort(refuse)
	slices.Reverse(del)

	ops := make([]reconcile.Op, 0, len(put)+len(del)+len(refuse))
	add := func(v Verb, os []Object) {
		groups := map[string][]int{} // by kind, owner and family: places in os
		for i, o := range os {
			switch o.(type) {
			case Port, Entry:
				k := fmt.Sprintf("%T %s %t", o, want.owner(o), Is6(o))
				groups[k] = append(groups[k], i)
			}
		}
		more := map[int][]Object{} // by the place of the first
		taken := map[int]bool{}
		for _, g := range groups {
			if v == Refuse || len(g) <= many {
				continue
			}
			for _, i := range g[1:] {
				more[g[0]] = append(more[g[0]], os[i])
				taken[i] = true
			}
		}
		for i, o := range os {
			if !taken[i] {
				ops = append(ops, Op{Verb: v, Target: o, Have: have.Get(o.Key()), More: more[i], owner: want.owner(o)})
			}
		}
	}
	add(Put, put)
	add(Delete, del)
	add(Refuse, refuse)
	return ops, time.Time{}
}
