// Package requests keeps a node's counts of connections to services, by minute, for an hour.
//
// The kernel does the counting. A node reads the counters of its own replicas and networks, and
// stores only minutes in which something happened. Nothing leaves the node until somebody asks.
//
// # Map
//
//   - kernel: reads the counters
//
// Elsewhere: agent/internal/requestlog.
//
// Manual: docs/operate/metrics.md.
package requests
