// Package ownnames recognises Shoal's own keys and labels when they are misspelled or in a wrong place. Nothing else
// would reject them, and a rule that is ignored leaves a service open.
package ownnames

import (
	"slices"
	"strings"
)

// words returns the parts of a name in lower case.
func words(name string) []string {
	return strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("-_./ \t", r) })
}

// Bare returns a name in lower case, without the characters between its words.
func Bare(name string) string { return strings.Join(words(name), "") }

// Near reports whether a name is own, or a likely slip for it. Letter case and separators don't count. A name of
// four letters can have one typing error, and one of eight letters two.
func Near(name, own string) bool {
	name, own = Bare(name), Bare(own)
	if slices.Contains([]string{"router", "routers"}, name) { // words of their own
		return false
	}
	return within(name, own, min(len(own)/4, 2))
}

// within reports whether at most n errors turn a into b. An error adds, drops or changes a letter, or swaps two.
func within(a, b string, n int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	switch {
	case a == "" || b == "":
		return len(a)+len(b) <= n
	case n == 0:
		return false
	case len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && within(a[2:], b[2:], n-1):
		return true
	}
	return within(a[1:], b, n-1) || within(a, b[1:], n-1) || within(a[1:], b[1:], n-1)
}
