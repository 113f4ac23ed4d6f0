// Package encryption encrypts overlay networks with WireGuard, also those that already run.
//
// # Map
//
//   - onnode: tries whether WireGuard works, and exchanges keys with other nodes
//   - onleader: rotates the keys, and takes the steps that turn encryption on
//   - process: WireGuard in userspace, for kernels that lack it
//
// Elsewhere: spec/encryption.go, spec/conversion.go, api/encryption.go, control/state/encryption.go,
// control/state/conversion.go, overlay/converted.go, integration/encrypted_test.go, integration/encryptlater_test.go.
//
// Feature level: 6 and 20.
//
// Manual: docs/guides/encryption.md.
package encryption
