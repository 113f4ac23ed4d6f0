// Package lan puts tasks on the LAN of a node's device, by macvlan or ipvlan.
//
// # Map
//
//   - onnode: reports the devices that can be parents, and the addresses that other machines have
//   - onleader: stores those reports, and config-only networks
//
// Elsewhere: internal/plane/lan,
// spec/lan.go, api/lan.go, internal/state/lan*.go, internal/state/surroundings.go,
// internal/plane/dataplane/lan.go, integration/lan_test.go.
//
// Manual: docs/guides/lan.md.
package lan
