package api

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Types:  []sizetest.Type{{Name: "Server", Methods: 170, Fields: 8}},
		Raises: []sizetest.Raise{{What: "methods of Server", By: 4, Why: "the accessors of the engine, and the events of changes on other nodes"}},
		Advice: `give the feature a type of its own: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
