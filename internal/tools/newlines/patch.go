package main

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

// hunk matches the header of a hunk, and its first line in the new file.
var hunk = regexp.MustCompile(`^@@ -[\d,]+ \+(\d+)`)

// addedLines returns the numbers of the lines that a patch of git adds, by file. It ignores the lengths in the hunks'
// headers, which are wrong after scripts/lint has turned moved lines into context.
func addedLines(patch io.Reader) (map[string]map[int]bool, error) {
	text, err := io.ReadAll(patch)
	if err != nil {
		return nil, fmt.Errorf("reading the patch: %w", err)
	}
	added := map[string]map[int]bool{}
	file, next, inHunk := "", 0, false
	for line := range strings.Lines(string(text)) {
		switch {
		case strings.HasPrefix(line, "diff "):
			file, inHunk = "", false
		case strings.HasPrefix(line, "@@"):
			m := hunk.FindStringSubmatch(line)
			if m == nil {
				return nil, fmt.Errorf("%q is no header of a hunk: pass the output of git diff", line)
			}
			if next, err = strconv.Atoi(m[1]); err != nil {
				return nil, fmt.Errorf("the header of hunk %q: %w", line, err)
			}
			inHunk = true
		case !inHunk:
			if name, ok := strings.CutPrefix(line, "+++ b/"); ok {
				file = strings.TrimSpace(name)
			}
		case line[0] == '+':
			if added[file] == nil {
				added[file] = map[int]bool{}
			}
			added[file][next] = true
			next++
		case line[0] == ' ' || line[0] == '\n':
			next++
		}
	}
	return added, nil
}
