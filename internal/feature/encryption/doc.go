// Package encryption encrypts overlay networks with WireGuard, also those that already run.
//
// # Map
//
//   - onnode: tries whether WireGuard works, proves that at init and join, and exchanges keys with other nodes
//   - onleader: rotates the keys, and takes the steps that turn encryption on and off
//
// Elsewhere: internal/plane/wireguard,
// spec/encryption.go, spec/conversion.go, api/encryption.go, internal/state/encryption.go,
// internal/state/conversion.go, internal/state/decryption.go, internal/state/publiccluster.go, overlay/converted.go,
// integration/encrypted_test.go, integration/encryptlater_test.go, integration/decrypt_test.go,
// integration/joinproof_test.go.
//
// Manual: docs/guides/encryption.md.
package encryption
