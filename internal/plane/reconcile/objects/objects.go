// Package objects has what all planes need to describe kernel objects: sets of desired or
// observed objects, and the owner of each object.
package objects

import (
	"cmp"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Kind is the type of an Owner.
type Kind string

// Kinds.
const (
	Node    Kind = "node"
	Network Kind = "network"
	Service Kind = "service"
	Task    Kind = "task"
)

// Owner is what an object exists for. The zero Owner means none.
type Owner struct {
	Kind Kind
	ID   string // of the network, service or task
	Name string // for messages
}

// String returns the owner for messages, such as "network app" or "node".
func (o Owner) String() string { return strings.TrimSuffix(string(o.Kind)+" "+o.Name, " ") }

// Keyed is an object with a key: a comparable value that identifies it whatever its properties.
type Keyed interface{ Key() any }

// Set holds objects by key. The zero Set is empty and ready to use. Plain copies share their
// objects; see Copy.
type Set[O Keyed] struct {
	by   map[any]O
	bulk *bulk[O] // see AddBulk
}

// Sized returns an empty Set with room for n objects.
func Sized[O Keyed](n int) Set[O] { return Set[O]{by: make(map[any]O, n)} }

// Add adds an object. It replaces one with the same key.
func (s *Set[O]) Add(o O) {
	if s.by == nil {
		s.by = map[any]O{}
	}
	key := o.Key()
	s.by[key] = o
	s.bulk.remove(key)
}

// AddAll adds the objects of another Set.
func (s *Set[O]) AddAll(o Set[O]) {
	if s.by == nil {
		s.by = map[any]O{}
	}
	if s.bulk.len()+o.bulk.len() > 0 {
		o.Each(s.Add)
		return
	}
	maps.Copy(s.by, o.by)
}

// Remove removes an object.
func (s *Set[O]) Remove(key any) {
	delete(s.by, key)
	s.bulk.remove(key)
}

// Get returns the object with a key, or the zero O if there is none.
func (s Set[O]) Get(key any) O {
	o, ok := s.by[key]
	if !ok {
		o, _ = s.bulk.get(key)
	}
	return o
}

// Len is the number of objects.
func (s Set[O]) Len() int { return len(s.by) + s.bulk.len() }

// All yields the keys and objects in no particular order.
func (s Set[O]) All() iter.Seq2[any, O] {
	return func(yield func(any, O) bool) {
		for key, o := range s.by {
			if !yield(key, o) {
				return
			}
		}
		s.bulk.all(yield)
	}
}

// Each calls fn for each object, in no particular order.
func (s Set[O]) Each(fn func(O)) {
	for _, o := range s.All() {
		fn(o)
	}
}

// Copy returns a Set with the same objects that can be changed on its own.
func (s Set[O]) Copy() Set[O] {
	if s.by == nil {
		return Set[O]{map[any]O{}, s.bulk.copy()}
	}
	return Set[O]{maps.Clone(s.by), s.bulk.copy()}
}

// Same reports whether two Sets share their objects.
func (s Set[O]) Same(o Set[O]) bool { return sameMap(s.by, o.by) && s.bulk == o.bulk }

func sameMap[O any](a, b map[any]O) bool {
	return reflect.ValueOf(a).UnsafePointer() == reflect.ValueOf(b).UnsafePointer()
}

// Alike reports whether two Sets have equal objects.
func (s Set[O]) Alike(o Set[O]) bool {
	if s.Same(o) || s.Len() != o.Len() {
		return s.Len() == o.Len()
	}
	for key, x := range s.by {
		if any(x) != any(o.Get(key)) {
			return false
		}
	}
	for key := range s.BulkChanges(o) {
		if any(s.Get(key)) != any(o.Get(key)) {
			return false
		}
	}
	return true
}

// Order returns the sort key of an object. Objects of a higher rank need those of a lower one;
// place is the network namespace; text decides among the rest.
type Order[O any] func(O) (rank int, place, text string)

// Sorted returns the objects in an order.
func (s Set[O]) Sorted(by Order[O]) []O {
	out := make([]O, 0, s.Len())
	s.Each(func(o O) { out = append(out, o) })
	by.Sort(out)
	return out
}

// Sort sorts objects. It computes each sort key once, because there may be thousands.
func (by Order[O]) Sort(os []O) {
	type item struct {
		o           O
		rank        int
		place, text string
	}
	items := make([]item, len(os))
	for i, o := range os {
		items[i].o = o
		items[i].rank, items[i].place, items[i].text = by(o)
	}
	slices.SortFunc(items, func(a, b item) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), strings.Compare(a.place, b.place), strings.Compare(a.text, b.text))
	})
	for i := range items {
		os[i] = items[i].o
	}
}

// Text lists objects by place, one per line, for messages and tests. Within a place they keep
// their order; title returns the heading of a place.
func (by Order[O]) Text(os []O, title func(place string) string) string {
	lines := map[string]string{}
	for _, o := range os {
		_, place, _ := by(o)
		lines[place] += "  " + any(o).(interface{ String() string }).String() + "\n"
	}
	var b strings.Builder
	for _, p := range slices.Sorted(maps.Keys(lines)) {
		b.WriteString(title(p) + "\n" + lines[p])
	}
	return b.String()
}
