// Package canary gives a new version of a service a share of its traffic, and judges it by its errors.
//
// The IDs of the canary's tasks end with a tag. Nodes get only the tag and the share, so they know a restarted replica's
// version without the managers. Package vip turns the share into weights. After a rollback, the share is 0 while the
// tasks drain.
//
// Nodes report totals for each task. The leader stores their summed growth and the elapsed time in Raft, so a new leader
// needs neither the old one's memory nor its clock.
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
