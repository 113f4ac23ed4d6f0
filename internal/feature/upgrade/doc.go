// Package upgrade tells beforehand what an upgrade to this version changes in a cluster.
//
// # Map
//
//   - outlook: what shoal upgrade check lists
//
// Elsewhere: internal/base/levels, internal/control/level.go, internal/control/lowest.go,
// internal/control/internal/nodes/oldest.go, internal/state/level.go, internal/state/migrate*.go, cmd/shoal/internal/upgradecmd.
//
// Manual: docs/operate/upgrade.md.
package upgrade
