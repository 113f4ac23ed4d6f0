// Package backends leads connections to servers outside of the cluster, and checks these servers.
//
// # Map
//
//   - onnode: checks the servers of the services on a node's networks
//   - onleader: looks names up, checks servers, and ends handovers
//
// Elsewhere: internal/plane/backends,
// spec/outside.go, spec/backendcheck.go, api/outside.go, internal/state/outside.go, internal/plane/dataplane/outside.go,
// agent/internal/checks/backends.go, integration/backends_test.go.
//
// Manual: docs/guides/backends.md.
package backends
