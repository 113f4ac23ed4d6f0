package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// difference is something that the release did differently.
type difference struct {
	text   string // "SUBJECT: WHAT", which accepted.txt matches
	detail string // for the person who reads the failure
}

// judge fails for differences that the list lacks, for entries that match none, and for headings that the manual lacks.
//
// In the list, a line without indentation has words of the manual. The indented lines below it are the differences
// that these words describe. A * in them is any text.
func judge(found []difference, list, manual string) error {
	var errs []error
	manual = strings.Join(strings.Fields(manual), " ")
	accepted, explained := make([]bool, len(found)), false
	for line := range strings.Lines(list) {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || text[0] == '#':
		case line[0] != ' ':
			if explained = true; !strings.Contains(manual, text) {
				errs = append(errs, fmt.Errorf("CHANGELOG.md lacks the words %q of accepted.txt", text))
			}
		case !explained:
			errs = append(errs, fmt.Errorf("%q in accepted.txt follows no words of CHANGELOG.md", text))
		default:
			pattern, used := regexp.MustCompile("^"+strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, ".*")+"$"), false
			for i, d := range found {
				if pattern.MatchString(d.text) {
					accepted[i], used = true, true
				}
			}
			if !used {
				errs = append(errs, fmt.Errorf("%q in accepted.txt matches no difference", text))
			}
		}
	}
	for i, d := range found {
		if !accepted[i] {
			errs = append(errs, errors.New(strings.TrimSpace(d.text+"\n\t"+strings.ReplaceAll(strings.TrimSpace(d.detail), "\n", "\n\t"))))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("restore the meaning, or describe the change in CHANGELOG.md and in %s/accepted.txt:\n%w", home, errors.Join(errs...))
}
