// Package slowtest keeps slow unit tests out of "make test" and "make test-full".
package slowtest

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// Skip skips the test under -short. "make test-unit-long" runs it.
func Skip(t testing.TB) {
	t.Helper()
	needtest.Time(t, "test-unit-long")
}
