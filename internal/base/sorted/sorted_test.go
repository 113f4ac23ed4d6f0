package sorted

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func set(t *rapid.T, name string) []int {
	return slices.Compact(slices.Sorted(slices.Values(rapid.SliceOf(rapid.IntRange(0, 20)).Draw(t, name))))
}

func TestPatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		list, some := set(t, "list"), rapid.SliceOf(rapid.IntRange(0, 20))
		remove, add, before := some.Draw(t, "remove"), some.Draw(t, "add"), slices.Clone(list)
		want := map[int]bool{}
		for x := range 21 {
			if slices.Contains(add, x) || slices.Contains(list, x) && !slices.Contains(remove, x) {
				want[x] = true
			}
		}
		if got := Patch(list, remove, add, cmp.Compare); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
			t.Errorf("got %v, want %v", got, want)
		}
		if !slices.Equal(list, before) {
			t.Errorf("the list has become %v", list)
		}
	})
}

func TestPairs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := set(t, "a"), set(t, "b")
		var gotA, gotB []int
		Pairs(a, b, func(x, y *int) int { return *x - *y }, func(x, y *int) {
			if x != nil {
				gotA = append(gotA, *x)
			}
			if y != nil {
				gotB = append(gotB, *y)
			}
			if both := slices.Contains(a, *cmp.Or(x, y)) && slices.Contains(b, *cmp.Or(x, y)); both != (x != nil && y != nil && *x == *y) {
				t.Errorf("%d is paired wrongly", *cmp.Or(x, y))
			}
		})
		if !slices.Equal(gotA, a) || !slices.Equal(gotB, b) {
			t.Errorf("walked %v and %v", gotA, gotB)
		}
	})
}
