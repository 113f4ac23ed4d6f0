package routing

import (
	"strconv"
	"strings"
	"unicode"
)

// habits is a set of the ways in which servers differ when they read a request's path. The empty set splits a path at
// its slashes, and decodes nothing. The cost of each method is linear in the path's length.
type habits uint

const (
	encodedDots    habits = 1 << iota // %2e is a dot
	encodedSlashes                    // %2f is a slash
	backslashes                       // a backslash is a slash, encoded or not
	parameters                        // a semicolon ends a segment's name, encoded or not
	joinedSlashes                     // repeated slashes are one
	allEscapes                        // each valid escape is decoded
	decodedTwice                      // the decoded path is decoded again
	decodedQuery                      // the decoded path ends at a ? or #
	anyCase                           // letters are read in one case
	nulEndsName                       // a NUL ends a segment's name
	windowsNames                      // a name has no stream (::$DATA), no spaces around it, and no dots at its end
)

func (h habits) has(habit habits) bool { return h&habit != 0 }

// decodes reports whether the escape of a byte is decoded.
func (h habits) decodes(c byte) bool {
	return h.has(allEscapes) || c == '.' && h.has(encodedDots) || c == '/' && h.has(encodedSlashes) ||
		c == '\\' && h.has(backslashes) || c == ';' && h.has(parameters)
}

// decode returns a text with its escapes decoded. A percent sign that begins no valid escape stays, and doesn't affect
// the other escapes.
func (h habits) decode(text string) string {
	if h.has(decodedTwice) {
		text = (h &^ decodedTwice).decode(text)
	}
	if !strings.Contains(text, "%") {
		return text
	}
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		if escaped, ok := escapeAt(text, i); ok && h.decodes(escaped) {
			c, i = escaped, i+2
		}
		out = append(out, c)
	}
	return string(out)
}

// escapeAt returns the byte of the valid escape that begins at an index, or false.
func escapeAt(text string, i int) (byte, bool) {
	const digits = "0123456789abcdefABCDEF"
	if text[i] != '%' || i+2 >= len(text) || strings.IndexByte(digits, text[i+1]) < 0 || strings.IndexByte(digits, text[i+2]) < 0 {
		return 0, false
	}
	c, err := strconv.ParseUint(text[i+1:i+3], 16, 8)
	return byte(c), err == nil
}

// segments returns the names of an encoded path's segments, at least one. Empty names and dot segments are among them.
func (h habits) segments(raw string) []string {
	path := h.decode(raw)
	if h.has(decodedQuery) {
		path = before(path, "?#")
	}
	if h.has(anyCase) {
		path = fold(path)
	}
	if h.has(backslashes) {
		path = strings.ReplaceAll(path, `\`, "/")
	}
	segments := strings.Split(strings.TrimPrefix(path, "/"), "/")
	for i, s := range segments {
		segments[i] = h.name(s)
	}
	return segments
}

// name returns the part of a decoded segment that a server looks up.
func (h habits) name(segment string) string {
	if h.has(parameters) {
		segment = before(segment, ";")
	}
	if h.has(nulEndsName) {
		segment = before(segment, "\x00")
	}
	if !h.has(windowsNames) {
		return segment
	}
	segment, _, _ = strings.Cut(segment, "::$")
	segment = strings.TrimFunc(segment, unicode.IsSpace)
	if segment == ".." {
		return segment
	}
	return strings.TrimRight(segment, ". ")
}

// before returns a text up to the first of some characters.
func before(text, chars string) string {
	if end := strings.IndexAny(text, chars); end >= 0 {
		return text[:end]
	}
	return text
}

// join returns the path of segments with its dot segments resolved, and whether that drops a segment.
func (h habits) join(segments []string) (path string, changed bool) {
	kept := make([]string, 0, len(segments))
	for i, s := range segments {
		last := i == len(segments)-1
		switch {
		case s == "..":
			kept = kept[:max(len(kept)-1, 0)]
		case s == ".", s == "" && !last && h.has(joinedSlashes):
		default:
			kept = append(kept, s)
			continue
		}
		changed = true
		if last {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/"), changed
}
