// Package flows tells which services and tasks connect to which, from the connections that the
// nodes' kernels track and from what rules refused.
//
// # Map
//
//   - conntrack: reads a node's connections
//
// Elsewhere: cmd/shoal/internal/watchcmd/flows.go.
//
// Manual: docs/operate/troubleshooting.md.
package flows
