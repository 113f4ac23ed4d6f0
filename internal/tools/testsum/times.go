package main

import (
	"cmp"
	"fmt"
	"slices"
)

// slowest is how many tests the summary lists with their times.
const slowest = 20

// times returns the lines about the slowest tests, and about the time spent compiling.
func times(runs []run) (text []byte) {
	type timed struct {
		suite, test string
		seconds     float64
	}
	var tests []timed
	compiling := 0
	for _, r := range runs {
		compiling += r.Compiling
		for test, seconds := range r.Seconds {
			if !r.Second {
				tests = append(tests, timed{r.Label, test, seconds})
			}
		}
	}
	slices.SortFunc(tests, func(a, b timed) int { return cmp.Or(cmp.Compare(b.seconds, a.seconds), cmp.Compare(a.test, b.test)) })
	for _, t := range tests[:min(len(tests), slowest)] {
		text = fmt.Appendf(text, "slow %6.1fs  %-9s %s\n", t.seconds, t.suite, t.test)
	}
	return fmt.Appendf(text, "compiling took %d:%02d min\n", compiling/60, compiling%60)
}
