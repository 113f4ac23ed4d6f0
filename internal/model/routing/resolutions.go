package routing

import "slices"

// resolving has the habits in which servers differ when they resolve dot segments. They are the lowest bits of habits.
const resolving = encodedDots | encodedSlashes | backslashes | parameters | joinedSlashes

// Resolutions returns the encoded paths that servers make of one with dot segments or repeated slashes. It returns
// none for any other path.
func Resolutions(raw string) (paths []string) {
	if _, changed := resolve(raw, resolving); !changed {
		return nil
	}
	for h := range resolving + 1 {
		if path, changed := resolve(raw, h); changed && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// resolve returns a path as a server with these habits reads it, and whether that drops a segment.
func resolve(raw string, h habits) (path string, changed bool) { return h.join(h.segments(raw)) }
