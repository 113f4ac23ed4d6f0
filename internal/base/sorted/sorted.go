// Package sorted changes and compares sorted lists that are never changed in place. The lists may be long, and differ
// in few elements.
package sorted

import (
	"iter"
	"slices"
	"sort"
)

// Patch returns a list without the elements that sort like one of remove, and with those of add. An added element
// replaces one that sorts like it. Patch sorts remove and add, and returns list itself if both are empty.
func Patch[T any](list, remove, add []T, order func(a, b T) int) []T {
	if len(remove)+len(add) == 0 {
		return list
	}
	slices.SortFunc(remove, order)
	slices.SortStableFunc(add, order)
	out := make([]T, 0, len(list)+len(add))
	// skip copies what sorts before x, and passes over what sorts like it.
	skip := func(x T) {
		i, found := slices.BinarySearchFunc(list, x, order)
		if out, list = append(out, list[:i]...), list[i:]; found {
			list = list[1:]
		}
	}
	for i, x := range add {
		for ; len(remove) > 0 && order(remove[0], x) <= 0; remove = remove[1:] {
			skip(remove[0])
		}
		if skip(x); i == 0 || order(add[i-1], x) != 0 {
			out = append(out, x)
		}
	}
	for _, x := range remove {
		skip(x)
	}
	if out = append(out, list...); len(out) == 0 {
		return nil
	}
	return out
}

// Same reports whether two lists share their elements.
func Same[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// Pairs calls fn with the elements of two lists that sort alike, in order. It passes nil for one that a list lacks.
func Pairs[T any](a, b []T, order func(a, b *T) int, fn func(a, b *T)) {
	for len(a) > 0 || len(b) > 0 {
		var c int
		switch {
		case len(b) == 0:
			c = -1
		case len(a) == 0:
			c = 1
		default:
			c = order(&a[0], &b[0])
		}
		switch {
		case c < 0:
			fn(&a[0], nil)
			a = a[1:]
		case c > 0:
			fn(nil, &b[0])
			b = b[1:]
		default:
			fn(&a[0], &b[0])
			a, b = a[1:], b[1:]
		}
	}
}

// Unshared yields the pairs of elements of two lists that sort alike and aren't the same pointer. It yields nil for
// one that a list lacks.
func Unshared[T any](was, is []*T, order func(a, b *T) int) iter.Seq2[*T, *T] {
	return func(yield func(was, is *T) bool) {
		a, b := was, is
		for more := !Same(a, b); more && len(a)+len(b) > 0; {
			switch {
			case len(a) > 0 && len(b) > 0 && a[0] == b[0]:
				a, b = a[1:], b[1:]
			case len(b) == 0 || len(a) > 0 && order(a[0], b[0]) < 0:
				more, a = yield(a[0], nil), a[1:]
			case len(a) == 0 || order(a[0], b[0]) > 0:
				more, b = yield(nil, b[0]), b[1:]
			default:
				more, a, b = yield(a[0], b[0]), a[1:], b[1:]
			}
		}
	}
}

// Range returns the elements for which at returns 0. It must return less for those before them, and more for the rest.
func Range[T any](list []T, at func(T) int) []T {
	from := sort.Search(len(list), func(i int) bool { return at(list[i]) >= 0 })
	list = list[from:]
	to := sort.Search(len(list), func(i int) bool { return at(list[i]) > 0 })
	return list[:to:to]
}
