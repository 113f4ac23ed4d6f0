package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// equivalentFile lists the mutants that change nothing. Its head describes the format.
const equivalentFile = "internal/tools/mutants/equivalent.txt"

// shuffled orders mutants by a seed. A mutant's rank depends on its name alone, so a change of the code keeps the rest
// of a sample.
func shuffled(all []*mutant, seed uint64) []*mutant {
	rank := map[*mutant][]byte{}
	for _, m := range all {
		sum := sha256.Sum256(fmt.Append(nil, seed, " ", m.name))
		rank[m] = sum[:]
	}
	return slices.SortedFunc(slices.Values(all), func(a, b *mutant) int { return bytes.Compare(rank[a], rank[b]) })
}

// withoutEquivalents removes the mutants that a list names. It fails for an entry without a reason, and for one that
// names no mutant of its file.
func withoutEquivalents(all []*mutant, files []*source, list string) ([]*mutant, error) {
	exists, listed := map[string]bool{}, map[string]bool{}
	for _, m := range all {
		exists[m.name] = true
	}
	var faults []string
	hasReason := false
	for i, line := range strings.Split(list, "\n") {
		path, _, _ := strings.Cut(line, " ")
		switch {
		case line == "" || path == "#":
			hasReason = line != ""
		case !hasReason:
			faults = append(faults, fmt.Sprintf("%s:%d: no reason: write one above the entry, after a #", equivalentFile, i+1))
		case !exists[line] && slices.ContainsFunc(files, func(f *source) bool { return f.path == path }):
			faults = append(faults, fmt.Sprintf("%s:%d: the code has no such mutant: remove %q", equivalentFile, i+1, line))
		default:
			listed[line] = true
		}
	}
	if len(faults) > 0 {
		return nil, fmt.Errorf("the list of mutants that change nothing is wrong:\n%s", strings.Join(faults, "\n"))
	}
	return slices.DeleteFunc(all, func(m *mutant) bool { return listed[m.name] }), nil
}

// survived returns the line that reports a survivor. Without the line's number, its end is the mutant's name.
func (m *mutant) survived() string {
	f := m.in.file
	return fmt.Sprintf("survived %s:%d%s", f.path, f.lines.Line(m.from), strings.TrimPrefix(m.name, f.path))
}

var survivedLine = regexp.MustCompile(`(?m)^survived (\S+):\d+( .*)$`)

// survivorsIn returns the names of the survivors in a run's output.
func survivorsIn(output string) map[string]bool {
	names := map[string]bool{}
	for _, m := range survivedLine.FindAllStringSubmatch(output, -1) {
		names[m[1]+m[2]] = true
	}
	return names
}
