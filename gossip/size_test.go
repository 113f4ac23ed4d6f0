package gossip

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Types: []sizetest.Type{{Name: "Gossip", Methods: 145, Fields: 63}},
		Raises: []sizetest.Raise{
			{What: "methods of Gossip", By: 1, Why: "the loop that waits for the disk"},
			{What: "fields of Gossip", By: 1, Why: "the channel that wakes that loop"},
		},
		Advice: `give the feature a type of its own: see "Where new code goes" in CONTRIBUTING.md`,
	})
}
