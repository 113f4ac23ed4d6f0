// Package docker has Docker's objects, Swarm's among them, and how Shoal's map to them.
//
// # Map
//
//   - api: serves Docker's API
//   - engine: attaches Docker Engine's containers to networks
//   - internal/containers: presents tasks as Docker's containers
//   - internal/worker: restricts a worker to its own objects
//
// Elsewhere: agent/docker.go, integration/docker*_test.go, integration/internal/differential.
//
// Manual: docs/reference/docker.md.
package docker
