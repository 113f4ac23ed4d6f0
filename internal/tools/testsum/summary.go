package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
)

// run is the result of one "go test", or of one check that is a program.
type run struct {
	Label                   string
	Passed, Failed, Skipped int
	// Ran has the tests that passed or failed. Deferred has the skipped tests that another suite must run.
	Ran, Deferred []string
	Failures      []failure
	Seconds       map[string]float64 // of the tests that took a second or more
	Reasons       map[string]string  // for each skipped test
	// Second is set if the run repeats a failed test. It isn't counted.
	Second bool
	// Compiling is the time of a build in seconds. Such a run has nothing else.
	Compiling int
	// Omitted is a line about tests that no run has tried. Such a run has nothing else.
	Omitted string
}

// appendRun adds a run to the file with a single write, so that runs can end at the same time.
func appendRun(file string, r run) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(r), f.Close())
}

// summarize prints the times, the failures, the counts of each label, what didn't run, and the sum. It reports
// whether all is well. With complete, a test that one run has skipped must have run in another.
func summarize(w io.Writer, in io.Reader, complete bool) (bool, error) {
	var labels []string
	sums, ran, deferred := map[string]*run{}, map[string]bool{}, map[string]bool{}
	var all run
	var runs []run
	for dec := json.NewDecoder(in); dec.More(); {
		var r run
		if err := dec.Decode(&r); err != nil {
			return false, err
		}
		runs = append(runs, r)
	}
	text := times(runs)
	var firsts string // last, for those who see only the end of a log
	for _, r := range runs {
		if r.Second || r.Passed+r.Failed+r.Skipped == 0 {
			continue
		}
		for _, f := range r.Failures {
			label, isExcused := f.judge(r.Label, runs)
			if isExcused {
				r.Passed, r.Failed = r.Passed+1, r.Failed-1
			}
			text = fmt.Appendf(text, "\n=== FAILED in %s: %s (%s)\n%s", r.Label, f.Test, label, f.Output)
			firsts += f.firstMessage()
		}
		if sums[r.Label] == nil {
			labels, sums[r.Label] = append(labels, r.Label), &run{}
		}
		for _, s := range []*run{sums[r.Label], &all} {
			s.Passed, s.Failed, s.Skipped = s.Passed+r.Passed, s.Failed+r.Failed, s.Skipped+r.Skipped
		}
		for _, test := range r.Ran {
			ran[test] = true
		}
		for _, test := range r.Deferred {
			deferred[test] = true
		}
	}
	for _, test := range slices.Sorted(maps.Keys(deferred)) {
		if complete && !ran[test] {
			all.Failed++
			text = fmt.Appendf(text, "\n=== RAN IN NO SUITE %s: add it to one in scripts/suites.txt\n", test)
		}
	}
	if firsts != "" {
		text = append(text, "\n=== The first message of each failure\n"+firsts...)
	}
	for _, l := range labels {
		s := sums[l]
		text = fmt.Appendf(text, "\n%-20s %5d passed %4d failed %4d skipped", l, s.Passed, s.Failed, s.Skipped)
	}
	_, err := fmt.Fprintf(w, "%s\n%s\n%d passed, %d failed, %d skipped\n", text, notRun(runs, ran), all.Passed, all.Failed, all.Skipped)
	return all.Failed == 0 && all.Passed > 0, err
}
