// Package levels has the feature level of each release. A cluster's level is the lowest one among its managers, and says
// which commands, fields and rules its Raft log has. CONTRIBUTING.md says how to add to these.
package levels

import "slices"

// The releases. Those below Lowest are only for the replay of their logs, and for their migrations.
const (
	V0_1 = 4
	V0_2 = 7
	V0_3 = 12
	V0_4 = 20
	V1_0 = 24
	V1_1 = 29
	V1_2 = 30
)

const (
	// Current is this build's level.
	Current = V1_2
	// Lowest is the level of the release before. This build works with no node below it.
	Lowest = V1_1
	// LowestVersion is that release's version.
	LowestVersion = "1.1.0"
)

// Released reports whether a level is that of a release, or this build's. Data of other levels doesn't open.
func Released(level int) bool {
	return slices.Contains([]int{V0_1, V0_2, V0_3, V0_4, V1_0, V1_1, V1_2}, level)
}
