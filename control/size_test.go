package control

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Branches: 730,
		Types:    []sizetest.Type{{Name: "Manager", Methods: 48, Fields: 14}},
		Raises:   []sizetest.Raise{{What: "methods of Manager", By: 1, Why: "the CA's key, for managers whose certificates have expired"}},
		Advice:   `put calls and loops into a part, and only list it in parts.go: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
