// Package canary gives a new version of a service a share of its traffic, and judges it by its errors.
//
// # Map
//
//   - onnode: counts the requests and connections of both versions
//   - onleader: adds the counts up, and promotes or rolls back
//
// Elsewhere: spec/canary.go, api/canary.go, internal/state/canary.go, internal/state/canaryplan.go, vip/canary.go,
// integration/canary_test.go.
//
// Manual: docs/guides/canaries.md.
package canary
