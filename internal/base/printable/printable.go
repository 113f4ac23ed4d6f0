// Package printable escapes the characters with which a text could steer a terminal, or forge a line of output.
package printable

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line returns a text as one line that a terminal shows as it is. It writes control characters, those that change the
// direction of text, and bytes that aren't UTF-8 as Go does: \n, \x1b, \u202e. Backslashes stay, so a second call
// changes nothing, and a line of JSON keeps its meaning.
func Line(text string) string { return Except(text, "") }

// Lines returns Line of each text.
func Lines(texts []string) []string {
	out := slices.Clone(texts)
	for i, text := range texts {
		out[i] = Line(text)
	}
	return out
}

// Indented is Line for a message that may have several lines. It indents all but the first, so that none of them passes
// for another message.
func Indented(text string) string { return strings.ReplaceAll(Except(text, "\n"), "\n", "\n  ") }

// Except is Line, but leaves the characters in kept as they are.
func Except(text, kept string) string {
	var b strings.Builder
	b.Grow(len(text))
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case !steers(r) || strings.ContainsRune(kept, r):
			b.WriteString(text[:size])
		case short[r] != "":
			b.WriteString(short[r])
		case r < ' ':
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		text = text[size:]
	}
	return b.String()
}

var short = map[rune]string{'\n': `\n`, '\r': `\r`, '\t': `\t`}

func steers(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
