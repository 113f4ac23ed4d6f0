package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// notRun returns the summary's lines about the tests that ran in none of the runs, or "" if there are none.
func notRun(runs []run, ran map[string]bool) string {
	reasons, counts := map[string]string{}, map[string]int{}
	var lines, omitted []string
	for _, r := range runs {
		maps.Copy(reasons, r.Reasons)
		if r.Omitted != "" {
			omitted = append(omitted, r.Omitted)
		}
	}
	for test, reason := range reasons {
		if !ran[test] {
			counts[reason]++
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		why, command, _ := strings.Cut(reason, ": ")
		lines = append(lines, strings.TrimSuffix(fmt.Sprintf("tests %s (%d): %s", why, counts[reason], command), ": "))
	}
	lines = append(lines, omitted...)
	if len(lines) == 0 {
		return ""
	}
	return "\nNot run:\n  " + strings.Join(lines, "\n  ") + "\n"
}
