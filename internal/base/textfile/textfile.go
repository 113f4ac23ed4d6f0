// Package textfile decodes text files that people write, in the encodings of their editors.
package textfile

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a file's byte order mark, and converts UTF-16 with such a mark to UTF-8. It returns other files
// unchanged, so the parser of a format must reject the bytes that it can't read.
func Decode(file []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // neither decoder fails
	return string(text)
}
