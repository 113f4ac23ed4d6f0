// Package seedtest gives tests the seeds of their random numbers. No seed comes from the clock, so each run can be
// repeated.
package seedtest

import (
	"os"
	"strconv"
	"testing"
)

// Get returns a test's seed, and logs it. That is the value of the test's own variable, if it names one, or else of
// SHOAL_SEED, which the slow suites set. If none is set, Get returns fixed.
func Get(t testing.TB, fixed uint64, variable ...string) uint64 {
	t.Helper()
	for _, name := range append(variable, "SHOAL_SEED") {
		if text := os.Getenv(name); text != "" {
			seed, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				t.Fatalf("%s=%s: use a whole number from 0", name, text)
			}
			t.Logf("%s=%d", name, seed)
			return seed
		}
	}
	t.Logf("seed %d", fixed)
	return fixed
}
