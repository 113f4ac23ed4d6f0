package spec

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/shoalnet/shoal/internal/base/sorted"
)

// Roster is to endpoints what a [Catalog] is to services. An endpoint is known by its task, network and node. A nil
// Roster is empty. Callers must not change the lists or endpoints in it.
type Roster struct {
	all []*Endpoint

	// An index is made when it is first used. Later Rosters then keep it up to date.
	byService, byNode atomic.Pointer[[]*Endpoint]
	byAddr            atomic.Pointer[[]*heldAddr]
}

// heldAddr is one address of an endpoint.
type heldAddr struct {
	addr netip.Addr
	*Endpoint
}

func (h *heldAddr) compare(o *heldAddr) int {
	if c := h.addr.Compare(o.addr); c != 0 {
		return c
	}
	return byKey(h.Endpoint, o.Endpoint)
}

func addrsOf(endpoints []*Endpoint) (out []*heldAddr) {
	for _, e := range endpoints {
		for i, a := range e.Addrs {
			if !slices.Contains(e.Addrs[:i], a) {
				out = append(out, &heldAddr{a, e})
			}
		}
	}
	return out
}

func byKey(a, b *Endpoint) int {
	if c := strings.Compare(a.Task, b.Task); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.Network, b.Network), strings.Compare(a.Node, b.Node))
}

func byService(a, b *Endpoint) int {
	if c := strings.Compare(a.Service, b.Service); c != 0 {
		return c
	}
	return byKey(a, b)
}

func byNode(a, b *Endpoint) int {
	if c := strings.Compare(a.Node, b.Node); c != 0 {
		return c
	}
	return byKey(a, b)
}

// NewRoster returns a Roster that points into a list of endpoints.
func NewRoster(endpoints []Endpoint) *Roster {
	all := make([]*Endpoint, len(endpoints))
	for i := range endpoints {
		all[i] = &endpoints[i]
	}
	slices.SortStableFunc(all, byKey)
	return &Roster{all: all}
}

// Edit returns a Roster with some endpoints added or replaced, and without some others. It returns r if that changes
// nothing.
func (r *Roster) Edit(put, remove []*Endpoint) *Roster {
	put = sorted.Patch(nil, nil, slices.Clone(put), byKey) // one for each key
	var old []*Endpoint
	for _, e := range slices.Concat(put, remove) {
		if was := r.Find(e.Task, e.Network, e.Node); was != nil {
			old = append(old, was)
		}
	}
	if len(old)+len(put) == 0 {
		return r
	}
	out := &Roster{all: sorted.Patch(r.All(), old, put, byKey)}
	if r == nil {
		return out
	}
	if index := r.byService.Load(); index != nil {
		out.byService.Store(new(sorted.Patch(*index, old, put, byService)))
	}
	if index := r.byNode.Load(); index != nil {
		out.byNode.Store(new(sorted.Patch(*index, old, put, byNode)))
	}
	if index := r.byAddr.Load(); index != nil {
		out.byAddr.Store(new(sorted.Patch(*index, addrsOf(old), addrsOf(put), (*heldAddr).compare)))
	}
	return out
}

// All returns the endpoints by task, network and node. The other lists have that order, too.
func (r *Roster) All() []*Endpoint {
	if r == nil {
		return nil
	}
	return r.all
}

// Copies returns a shallow copy of each endpoint.
func (r *Roster) Copies() []Endpoint {
	out := slices.Grow([]Endpoint(nil), len(r.All()))
	for _, e := range r.All() {
		out = append(out, *e)
	}
	return out
}

// Find returns one endpoint, or nil.
func (r *Roster) Find(task, network, node string) *Endpoint {
	i, ok := slices.BinarySearchFunc(r.All(), &Endpoint{Task: task, Network: network, Node: node}, byKey)
	if !ok {
		return nil
	}
	return r.all[i]
}

// First returns a task's endpoint on a network, or nil. If several nodes announce one, it is that of the first node.
func (r *Roster) First(task, network string) *Endpoint {
	i, _ := slices.BinarySearchFunc(r.All(), &Endpoint{Task: task, Network: network}, byKey)
	if i == len(r.All()) || r.all[i].Task != task || r.all[i].Network != network {
		return nil
	}
	return r.all[i]
}

// indexed returns an index, which it makes of some elements if there is none yet.
func indexed[T any](index *atomic.Pointer[[]T], elements func() []T, order func(a, b T) int) []T {
	if made := index.Load(); made != nil {
		return *made
	}
	list := elements()
	slices.SortStableFunc(list, order)
	index.Store(&list)
	return list
}

func (r *Roster) clone() []*Endpoint { return slices.Clone(r.all) }

// Of returns the endpoints of a service.
func (r *Roster) Of(service string) []*Endpoint {
	if r == nil {
		return nil
	}
	return sorted.Range(indexed(&r.byService, r.clone, byService), func(e *Endpoint) int { return strings.Compare(e.Service, service) })
}

// On returns the endpoints of a node.
func (r *Roster) On(node string) []*Endpoint {
	if r == nil {
		return nil
	}
	return sorted.Range(indexed(&r.byNode, r.clone, byNode), func(e *Endpoint) int { return strings.Compare(e.Node, node) })
}

// At returns the endpoints that claim an address on a network.
func (r *Roster) At(network string, a netip.Addr) (out []*Endpoint) {
	if r == nil {
		return nil
	}
	index := indexed(&r.byAddr, func() []*heldAddr { return addrsOf(r.all) }, (*heldAddr).compare)
	for _, h := range sorted.Range(index, func(h *heldAddr) int { return h.addr.Compare(a) }) {
		if h.Network == network {
			out = append(out, h.Endpoint)
		}
	}
	return out
}

// Since yields each endpoint that differs from an earlier Roster's: as it was, and as it is. The first is nil for a
// new endpoint, and the second for one that is gone.
func (r *Roster) Since(earlier *Roster) iter.Seq2[*Endpoint, *Endpoint] {
	return func(yield func(was, is *Endpoint) bool) {
		for was, is := range sorted.Unshared(earlier.All(), r.All(), byKey) {
			if (was == nil || is == nil || was.State != is.State || !was.equalButState(is)) && !yield(was, is) {
				return
			}
		}
	}
}

// Differences yields both forms of each endpoint that Since yields.
func (r *Roster) Differences(earlier *Roster) iter.Seq[*Endpoint] {
	return func(yield func(*Endpoint) bool) {
		for was, is := range r.Since(earlier) {
			if was != nil && !yield(was) || is != nil && !yield(is) {
				return
			}
		}
	}
}
