// Package upgrade lets services and users keep what their version gave them.
//
// # Map
//
//   - outlook: what shoal upgrade check lists
//
// Elsewhere: internal/model/earlier,
// internal/base/levels, spec/rules.go, internal/control/level.go, internal/state/earlier.go, internal/state/level.go,
// cmd/shoal/internal/upgradecmd, integration/internal/released.
//
// Manual: docs/operate/upgrade.md.
package upgrade
