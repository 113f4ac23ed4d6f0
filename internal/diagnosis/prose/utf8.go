package prose

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxError bounds the text of an error that is passed on, in bytes. The managers keep 1 KiB.
const maxError = 800

// Sendable returns an error whose text fits into a message of the API, whatever file names it has. Bytes that aren't
// UTF-8 are written like \xe9, and a long text loses its middle.
func Sendable(err error) error {
	if err == nil {
		return nil
	}
	var b strings.Builder
	for text := err.Error(); text != ""; {
		r, n := utf8.DecodeRuneInString(text)
		if r == utf8.RuneError && n == 1 {
			fmt.Fprintf(&b, `\x%02x`, text[0])
		} else {
			b.WriteString(text[:n])
		}
		text = text[n:]
	}
	text := b.String()
	if len(text) > maxError {
		text = strings.ToValidUTF8(text[:maxError/2]+"…"+text[len(text)-maxError/2:], "")
	}
	return reworded{err, text}
}

type reworded struct {
	error
	text string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.error }
