// Package textfile decodes text files that people write, in the encodings of their editors.
package textfile

import (
	"bytes"
	"fmt"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns a file's text without byte order marks at the start of lines, which files joined with cat have.
// The file is UTF-8, or UTF-16 with a byte order mark. Other encodings are refused, as in Docker, because they would
// be misread.
func Decode(name string, b []byte) (string, error) {
	text, _, err := transform.Bytes(utf.BOMOverride(encoding.Nop.NewDecoder()), b)
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	if i := bytes.IndexByte(text, 0); i >= 0 {
		return "", fmt.Errorf("%s: line %d holds a NUL byte: save the file as UTF-8 text, or as UTF-16 with a byte order mark", name, 1+bytes.Count(text[:i], []byte("\n")))
	}
	if !utf8.Valid(text) {
		line := 1
		for l := range bytes.Lines(text) {
			if !utf8.Valid(l) {
				break
			}
			line++
		}
		return "", fmt.Errorf("%s: line %d is not UTF-8 text: save the file as UTF-8", name, line)
	}
	if !bytes.ContainsRune(text, '\ufeff') {
		return string(text), nil
	}
	return leadingMarks.ReplaceAllString(string(text), "$1"), nil
}

// leadingMarks matches byte order marks at the start of a line.
var leadingMarks = regexp.MustCompile(`(^|[\r\n])\x{FEFF}+`)
