// Package evidence tells trace, doctor and flows what has happened to real packets.
//
// The kernel reports sightings: one packet's headers at one place. A [Conn] joins those of a connection, and finds the
// packet that got no answer. A [Record] sums the outcomes up by their [Ends], and finds the ways on which all
// connections fail. A [Scene] puts an outcome into words. No part knows a list of causes. This package is pure.
//
// # Map
//
//   - host: the eBPF programs, conntrack as their substitute, and the sockets of a trace
//   - onnode: keeps the node's record, decides when the tap runs, and serves the API, doctor and the metrics
//
// Elsewhere: internal/feature/trace/evidence*.go, integration/evidence*_test.go.
//
// Manual: docs/operate/troubleshooting.md, docs/design/evidence.md.
package evidence
