package textfile

import (
	"fmt"
	"strings"
	"unicode"
)

// SplitValue explains why a reader of Docker's env files rejects a text, if the cause is a quoted value of several
// lines. Such a reader takes each further line for a variable. The error names the file, and shows no value.
// SplitValue returns nil if the first invalid line has another cause.
func SplitValue(file, text string) error {
	var quote, owner string
	n, began := 0, 0
	for line := range strings.Lines(text) {
		n++
		line = strings.TrimSpace(line)
		name, value, _ := strings.Cut(line, "=")
		ignored := line == "" || line[0] == '#'
		invalid := !ignored && (name == "" || strings.ContainsFunc(name, unicode.IsSpace))
		switch {
		case invalid && quote != "":
			return fmt.Errorf("%s:%d: the quoted value of %s has several lines, but each line of this file is one entry", file, began, owner)
		case invalid:
			return nil
		case quote != "":
			if strings.Contains(line, quote) {
				quote = ""
			}
		case !ignored && strings.IndexAny(value, `'"`) == 0 && !strings.Contains(value[1:], value[:1]):
			quote, owner, began = value[:1], name, n
		}
	}
	return nil
}
