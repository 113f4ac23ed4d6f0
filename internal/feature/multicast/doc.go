// Package multicast carries multicast and broadcast on networks that ask for it (spec.OptMulticast).
//
// # Map
//
//   - onnode: reads which groups the tasks have joined
//
// Elsewhere: internal/plane/multicast,
// spec/multicast.go, integration/multicast_test.go.
//
// Manual: docs/guides/networks.md.
package multicast
