// Package names answers the DNS queries of a node's tasks, also while no agent runs.
//
// This package has what an agent and its name server share: the set of served tasks, the changes of the cluster's
// names, and the messages that carry both.
//
// # Map
//
//   - process: the name server's process
//   - onnode: starts, adopts or replaces the process, and sends it what has changed
//
// Elsewhere: dns, spec/dns.go, spec/namescope.go, control/state/names.go, control/state/namescope.go,
// control/state/resting.go, integration/names_test.go.
//
// Feature level: 15 and 16.
//
// Manual: docs/guides/dns.md.
package names
