package objects

import (
	"maps"
	"math/rand/v2"
	"testing"
)

type numbered struct{ key, value int }

func (n numbered) Key() any { return n.key }

// TestBulk compares a series of copies with plain maps. Some steps are large enough for a new base.
func TestBulk(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var s Set[numbered]
	all, inBulk := map[any]numbered{}, map[any]numbered{}
	for step := range 300 {
		was, wasAll, wasBulk := s, maps.Clone(all), maps.Clone(inBulk)
		s = s.Copy()
		for range []int{0, 1, 3, 20, 2 * maxOver}[r.IntN(5)] {
			o := numbered{r.IntN(3 * maxOver), 1 + r.IntN(2)}
			delete(inBulk, o.key)
			switch all[o.key] = o; r.IntN(8) {
			case 0:
				s.Add(o)
			case 1, 2:
				s.Remove(o.key)
				delete(all, o.key)
			default:
				s.AddBulk(o)
				inBulk[o.key] = o
			}
		}
		if !maps.Equal(maps.Collect(s.All()), all) || s.Len() != len(all) || s.Few().Len() != len(all)-len(inBulk) {
			t.Fatalf("step %d: the Set has other objects", step)
		}
		if !maps.Equal(maps.Collect(was.All()), wasAll) {
			t.Fatalf("step %d: the earlier Set has changed", step)
		}
		if got, want := s.Alike(was), maps.Equal(all, wasAll); got != want {
			t.Fatalf("step %d: alike %t, want %t", step, got, want)
		}
		changes := map[any]int{}
		for key := range s.BulkChanges(was) {
			changes[key]++
		}
		for key := range 3 * maxOver {
			if differs := inBulk[key] != wasBulk[key]; s.Get(key) != all[key] || changes[key] > 1 || differs != (changes[key] == 1) {
				t.Fatalf("step %d, key %d: is %v, was %v, yielded %d times", step, key, s.Get(key), wasAll[key], changes[key])
			}
		}
	}
}

// Each copy clones the differences from its base, so a small bulk must not keep all its objects there.
func TestCopiesOfASmallBulkShareMostOfIt(t *testing.T) {
	const size = 300
	var s Set[numbered]
	for key := range size {
		s.AddBulk(numbered{key, 1})
		s = s.Copy()
	}
	if n := len(s.bulk.over); n > size/4 {
		t.Errorf("a copy clones %d of %d objects", n, size)
	}
}
