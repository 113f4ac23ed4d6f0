package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// allowedSkip says where a test may be skipped without failing a run as root, and why.
type allowedSkip struct {
	labels  *regexp.Regexp // of the runs
	tests   *regexp.Regexp // "PACKAGE TEST"; the package is relative to the module
	message string         // part of what the test says when it skips
	reason  string         // completes "tests …", and has a colon before the command that runs them
	// optional is set if "make test-all" may end without having run the test.
	optional bool
}

// readSkips returns the skips that the table of suites allows.
func readSkips(file string) ([]allowedSkip, error) {
	rows, err := readTable(file)
	if err != nil {
		return nil, err
	}
	var skips []allowedSkip
	for _, r := range rows {
		for _, line := range r.keys["skip"] {
			skip, err := parseSkip(r, line)
			if err != nil {
				return nil, fmt.Errorf("%s: %s: skip %s: %w", file, r.name, line, err)
			}
			skips = append(skips, skip)
		}
	}
	return skips, nil
}

func parseSkip(r row, line string) (allowedSkip, error) {
	cells := strings.Split(line, " ; ")
	if len(cells) != 4 || cells[2] == "" {
		return allowedSkip{}, errors.New("write RUNS ; PACKAGE TEST ; MESSAGE ; WHY")
	}
	labels, wrongLabels := regexp.Compile("^(" + cells[0] + ")$")
	tests, wrongTests := regexp.Compile("^(" + cells[1] + ")$")
	skip := allowedSkip{labels: labels, tests: tests, message: cells[2], reason: "that " + cells[3], optional: r.kind == "optional"}
	if !skip.optional {
		skip.reason += ": make test-" + r.name
	}
	return skip, errors.Join(wrongLabels, wrongTests)
}

// findAllowed returns the entry that allows a skip, or nil.
func findAllowed(skips []allowedSkip, label, test, message string) *allowedSkip {
	for i, a := range skips {
		if strings.Contains(message, a.message) && a.labels.MatchString(label) && a.tests.MatchString(test) {
			return &skips[i]
		}
	}
	return nil
}

var (
	position    = regexp.MustCompile(`^\S+\.go:\d+: `)
	lacksRights = regexp.MustCompile(`needs root|operation not permitted|permission denied`)
)

// reasonOf returns the reason for a skip that the table doesn't list, from the test's last message.
func reasonOf(message string) string {
	if lacksRights.MatchString(message) {
		return "that need root: run the same command as root"
	}
	return "with another reason: " + position.ReplaceAllString(message, "")
}
