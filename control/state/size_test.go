package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Types:  []sizetest.Type{{Name: "State", Methods: 349, Fields: 55}},
		Advice: `give the feature a type of its own: see "Keep the central types small" in CONTRIBUTING.md`,
	})
}
