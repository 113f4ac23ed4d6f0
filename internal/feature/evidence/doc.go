// Package evidence tells trace, doctor and flows what has happened to real packets. It is pure, and no part of it knows
// a list of causes.
//
// # From packets to warnings
//
//  1. A [Sighting] is one packet's headers at one place of the node. A [Trail] is all sightings of one packet.
//  2. A [Conn] joins the trails of a connection. Its phase selects the rules that give its [Outcome], which names the
//     packet that got no answer (judge.go). After the handshake, these rules look for signs of a stall (stall.go).
//  3. A [Tracker] judges all connections, and adds their outcomes to a [Record]. The record has a [Way] for each pair of [Ends].
//  4. A [Fault] is some ways on which all connections fail. Scans and bans are no faults (noise.go).
//  5. A [Scene] is what the node knows of the cluster. It names the ends, and puts an outcome into words (verdict.go).
//
// The kernel always reports drops and retransmissions. It reports other packets only during the capture, which a busy
// node runs by its [Priority]. So a busy node sees failures, but may miss successes.
//
// # Map
//
//   - host: the eBPF programs, conntrack as their substitute, and the sockets of a trace
//   - onnode: keeps the node's record, decides when the capture runs, and serves the API, doctor and the metrics
//
// Elsewhere: internal/feature/trace/evidence*.go, integration/evidence*_test.go.
//
// Manual: docs/operate/troubleshooting.md, docs/design/evidence.md.
package evidence
