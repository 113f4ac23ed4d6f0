package gossip

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Types: []sizetest.Type{{Name: "Gossip", Methods: 144, Fields: 62}},
		Raises: []sizetest.Raise{
			{What: "methods of Gossip", By: 1, Why: "the accessor of distances"},
			{What: "methods of Gossip", By: 18, Why: "the wrappers Distances and delegate count"},
			{What: "fields of Gossip", By: 2, Why: "the detector and the spreader"},
		},
		Advice: `give the feature a type of its own: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
