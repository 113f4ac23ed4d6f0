package objects

import (
	"iter"
	"maps"
)

// bulk holds objects of which there may be very many. Copies share a base that never changes, and each has only its
// differences from that. A nil bulk is empty.
type bulk[O any] struct {
	base map[any]O
	over map[any]layer[O]
	size int
}

// layer covers an object of the base.
type layer[O any] struct {
	object O
	there  bool
}

// A copy gets a base of its own from maxOver differences on, or when their square exceeds overCost times the size.
// Each copy costs as much as its differences, and a new base as much as all objects. That rule keeps the sum low.
const (
	maxOver  = 512
	overCost = 6
)

// AddBulk is Add for objects of which there may be very many. Copy doesn't copy them, and BulkChanges finds those
// that differ between copies without looking at the others.
func (s *Set[O]) AddBulk(o O) {
	if s.bulk == nil {
		s.bulk = &bulk[O]{over: map[any]layer[O]{}}
	}
	key := o.Key()
	delete(s.by, key)
	if _, there := s.bulk.get(key); !there {
		s.bulk.size++
	}
	s.bulk.over[key] = layer[O]{o, true}
}

// CopyBulk replaces the objects that AddBulk has added by those of another Set.
func (s *Set[O]) CopyBulk(from Set[O]) {
	s.bulk = from.bulk.copy()
	if s.bulk.len() > 0 {
		for key := range s.by {
			s.bulk.remove(key)
		}
	}
}

// Few returns the objects that Add has added. The result shares them with s.
func (s Set[O]) Few() Set[O] { return Set[O]{by: s.by} }

// BulkChanges yields each key whose object in the bulk is another than in an earlier Set, or absent from one of them.
func (s Set[O]) BulkChanges(earlier Set[O]) iter.Seq[any] {
	a, b := s.bulk, earlier.bulk
	return func(yield func(any) bool) {
		differs := func(key any) bool {
			x, inA := a.get(key)
			y, inB := b.get(key)
			return inA != inB || any(x) != any(y)
		}
		switch {
		case a == b:
		case a != nil && b != nil && sameMap(a.base, b.base):
			for key := range a.over {
				if differs(key) && !yield(key) {
					return
				}
			}
			for key := range b.over {
				if _, done := a.over[key]; !done && differs(key) && !yield(key) {
					return
				}
			}
		case a.all(func(key any, _ O) bool { return !differs(key) || yield(key) }):
			b.all(func(key any, _ O) bool {
				_, done := a.get(key)
				return done || yield(key)
			})
		}
	}
}

func (b *bulk[O]) len() int {
	if b == nil {
		return 0
	}
	return b.size
}

func (b *bulk[O]) get(key any) (o O, there bool) {
	if b.len() == 0 {
		return o, false
	}
	if l, ok := b.over[key]; ok {
		return l.object, l.there
	}
	o, there = b.base[key]
	return o, there
}

func (b *bulk[O]) remove(key any) {
	if _, there := b.get(key); !there {
		return
	}
	b.size--
	if _, covered := b.base[key]; covered {
		b.over[key] = layer[O]{}
	} else {
		delete(b.over, key)
	}
}

// all yields the keys and objects, and reports whether it came to the end.
func (b *bulk[O]) all(yield func(any, O) bool) bool {
	if b == nil {
		return true
	}
	for key, l := range b.over {
		if l.there && !yield(key, l.object) {
			return false
		}
	}
	for key, o := range b.base {
		if _, covered := b.over[key]; !covered && !yield(key, o) {
			return false
		}
	}
	return true
}

func (b *bulk[O]) copy() *bulk[O] {
	switch {
	case b.len() == 0:
		return nil
	case len(b.over) < maxOver && len(b.over)*len(b.over) <= overCost*b.size:
		return &bulk[O]{b.base, maps.Clone(b.over), b.size}
	}
	out := &bulk[O]{make(map[any]O, b.size), map[any]layer[O]{}, b.size}
	b.all(func(key any, o O) bool {
		out.base[key] = o
		return true
	})
	return out
}
