package agent

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/sizetest"
)

// TestPackageStaysSmall keeps new features out of the central types. Don't raise its limits for a feature.
func TestPackageStaysSmall(t *testing.T) {
	sizetest.Check(t, sizetest.Limits{
		Lines: 3000,
		Types: []sizetest.Type{
			{Name: "member", Methods: 36, Wrappers: []string{"sources"}},
			{Name: "Agent", Methods: 43, Wrappers: []string{"localAPI"}},
		},
		Advice: "put the feature and its state into a package below agent/internal, and only connect it in " +
			`parts.go: see "Add a feature to the agent" in CONTRIBUTING.md`,
	})
}
