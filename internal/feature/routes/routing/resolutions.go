package routing

import (
	"slices"
	"strings"
)

// habits are the ways in which servers differ when they resolve a path.
type habits int

const (
	encodedDots habits = 1 << iota
	encodedSlashes
	backslashes
	parameters // a semicolon ends a segment's name
	joinedSlashes
	allHabits = 1<<iota - 1
)

var (
	decodeDots        = strings.NewReplacer("%2e", ".", "%2E", ".")
	decodeSlashes     = strings.NewReplacer("%2f", "/", "%2F", "/")
	decodeBackslashes = strings.NewReplacer(`\`, "/", "%5c", "/", "%5C", "/")
	decodeSemicolons  = strings.NewReplacer("%3b", ";", "%3B", ";")
)

// Resolutions returns the encoded paths that servers make of one with dot segments or repeated slashes. It returns
// none for any other path.
func Resolutions(raw string) (paths []string) {
	if _, changed := resolve(raw, allHabits); !changed {
		return nil
	}
	for h := range habits(allHabits + 1) {
		if path, changed := resolve(raw, h); changed && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// resolve returns a path as a server with these habits reads it, and whether that drops a segment.
func resolve(raw string, h habits) (path string, changed bool) {
	decode := func(habit habits, r *strings.Replacer) {
		if h&habit != 0 {
			raw = r.Replace(raw)
		}
	}
	decode(encodedDots, decodeDots)
	decode(encodedSlashes, decodeSlashes)
	decode(backslashes, decodeBackslashes)
	decode(parameters, decodeSemicolons)
	segments := strings.Split(strings.TrimPrefix(raw, "/"), "/")
	var kept []string
	for i, s := range segments {
		if h&parameters != 0 {
			s, _, _ = strings.Cut(s, ";")
		}
		last := i == len(segments)-1
		switch {
		case s == "..":
			kept = kept[:max(len(kept)-1, 0)]
		case s == ".", s == "" && !last && h&joinedSlashes != 0:
		default:
			kept = append(kept, s)
			continue
		}
		if changed = true; last {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/"), changed
}
