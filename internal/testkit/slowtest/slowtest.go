// Package slowtest keeps slow unit tests out of "make test".
package slowtest

import "testing"

// Skip skips the test under -short. "make test-unit-long" runs it.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: runs in make test-unit-long")
	}
}
