package keyvalue

import (
	"fmt"
	"os"
	"strings"
	"unicode"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// ReadText returns the text of a file that a person wrote.
func ReadText(file string) (string, error) {
	b, err := os.ReadFile(file)
	return textfile.Decode(b), err
}

// textLines yields the lines of a text by number, without their ends.
func textLines(text string, yield func(n int, line string) error) error {
	n := 0
	for l := range strings.Lines(text) {
		n++
		if err := yield(n, strings.TrimRight(l, "\r\n")); err != nil {
			return err
		}
	}
	return nil
}

// FileLines returns the KEY=value and KEY lines of files, without blank lines and comments.
// As in Docker, what is behind the = is the value as it is, with its spaces and quotes.
func FileLines(flag string, files []string) ([]string, error) {
	var out []string
	for _, file := range files {
		text, err := ReadText(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", flag, err)
		}
		if err := textfile.CheckEntries(file, text); err != nil {
			return nil, fmt.Errorf("%s %w", flag, err)
		}
		err = textLines(text, func(n int, l string) error {
			if l = strings.TrimLeftFunc(l, unicode.IsSpace); l == "" || l[0] == '#' {
				return nil
			}
			key, _, assigns := strings.Cut(l, "=")
			if !assigns { // then what is behind the key is no value
				l = strings.TrimRightFunc(l, unicode.IsSpace)
				key = l
			}
			switch {
			case key == "":
				return fmt.Errorf("%s %s:%d: the line has no key before the =: write KEY=value", flag, file, n)
			case strings.ContainsFunc(key, unicode.IsSpace):
				return fmt.Errorf("%s %s:%d: the key has a space: write KEY=value, with no space before the = and no 'export'", flag, file, n)
			}
			out = append(out, l)
			return nil
		})
		if err != nil {
			if split := textfile.SplitValue(file, text); split != nil {
				err = fmt.Errorf("%s %w: move that variable to the command line", flag, split)
			}
			return nil, err
		}
	}
	return out, nil
}
