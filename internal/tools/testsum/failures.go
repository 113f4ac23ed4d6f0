package main

import (
	"slices"
	"strings"
)

// excused lists the tests that don't fail the run if they pass the second time. A key is "PACKAGE TEST", and its value
// is the known cause, which must lie outside of the product.
var excused = map[string]string{}

// mostAgain is how many failed tests of a run are run again. More failures rarely come from chance.
const mostAgain = 5

// failure is a failed test or subtest.
type failure struct {
	Test   string // "PACKAGE TEST"
	Output string // its first and last lines
	// Unended is set if its process crashed or timed out. It doesn't run again, because it may hang again.
	Unended bool
}

// top returns the failed test without the names of subtests.
func (f failure) top() string {
	pkg, test, _ := strings.Cut(f.Test, " ")
	test, _, _ = strings.Cut(test, "/")
	return pkg + " " + test
}

// firstMessage returns a line with the test's name and the first line that it printed, or "" if it printed none.
func (f failure) firstMessage() string {
	line, _, _ := strings.Cut(strings.TrimSpace(f.Output), "\n")
	if line == "" || strings.HasPrefix(line, "--- FAIL") {
		return ""
	}
	return f.Test + ": " + line + "\n"
}

// toRepeat returns the tests to run again, as one line "PACKAGE TEST" for each.
func (r run) toRepeat() string {
	var tests []string
	for _, f := range r.Failures {
		if line := f.top() + "\n"; !f.Unended && len(tests) < mostAgain && !slices.Contains(tests, line) {
			tests = append(tests, line)
		}
	}
	return strings.Join(tests, "")
}

// judge labels a failure in a suite by its test's second run, and reports whether it is excused.
func (f failure) judge(suite string, runs []run) (label string, isExcused bool) {
	i := slices.IndexFunc(runs, func(r run) bool { return r.Second && r.Label == suite && slices.Contains(r.Ran, f.top()) })
	switch cause := excused[f.top()]; {
	case f.Unended:
		return "did not end", false
	case i < 0:
		return "no second result", false
	case runs[i].Failed > 0:
		return "fails", false
	case cause != "":
		return "unsteady, excused: " + cause, true
	}
	return "unsteady", false
}
