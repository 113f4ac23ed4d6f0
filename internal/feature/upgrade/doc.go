// Package upgrade lets services and users keep what their version gave them.
//
// # Map
//
//   - earlier: what they keep
//   - outlook: what shoal upgrade check lists
//
// Elsewhere: internal/base/levels, spec/rules.go, control/level.go, control/state/earlier.go, control/state/level.go,
// cmd/shoal/internal/upgradecmd, integration/internal/released.
//
// Feature level: 22.
//
// Manual: docs/operate/upgrade.md.
package upgrade
