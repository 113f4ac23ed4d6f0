package control

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Lines: 4800,
		Types: []sizetest.Type{{Name: "Manager", Methods: 48, Fields: 14}},
		Raises: []sizetest.Raise{
			{What: "lines", By: 10, Why: "the cluster's switch of isolation, and managers' names in a mesh"},
			{What: "lines", By: 11, Why: "the forwarder reads a change's whole answer"},
		},
		Advice: `put calls and loops into a part, and only list it in parts.go: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
