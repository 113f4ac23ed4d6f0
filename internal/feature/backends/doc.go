// Package backends leads connections to servers outside of the cluster, and checks these servers.
//
//   - Each address of a backend has a substitute address, which the host translates. A View waits for a new translation,
//     and an old one stays for 2 s, so no packet leaves untranslated.
//   - Only the leader resolves host names, because each address needs a substitute. It also stores its health checks,
//     which a node uses until it has its own. These commands never conflict with an update of the spec.
//   - A replaced backend is a fallback while the service has no other active endpoint. So each load balancer switches in
//     one step. The leader starts the drain when all nodes have the successor.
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
