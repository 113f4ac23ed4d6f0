package textfile

import (
	"fmt"
	"strings"
	"unicode"
)

// CheckEntries fails for the first invalid line of a file with NAME=VALUE entries. The parsers of such files accept
// nearly all bytes, and would put them into a name or a value. The error shows no value.
func CheckEntries(file, text string) error {
	for i, line := range strings.Split(text, "\n") {
		switch line = strings.TrimSuffix(line, "\r"); {
		case strings.ContainsAny(line, "\x00\ufffd"): // U+FFFD also matches invalid UTF-8
			return fmt.Errorf("%s:%d: the line is not UTF-8 text: save the file as UTF-8", file, i+1)
		case strings.Contains(line, "\r"):
			return fmt.Errorf("%s:%d: the line has a carriage return inside: save the file with LF or CRLF as line ends", file, i+1)
		case strings.HasPrefix(line, "\ufeff"):
			return fmt.Errorf("%s:%d: the line begins with a byte order mark, as in joined files: remove the mark", file, i+1)
		}
	}
	return nil
}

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
