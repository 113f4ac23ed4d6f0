// Package encryption encrypts overlay networks with WireGuard or ESP, also those that already run.
//
// # Map
//
//   - onnode: tries whether WireGuard works, proves that at init and join, and exchanges keys with other nodes
//   - onnode/pairs: gives two nodes keys for ESP, and chooses their cipher
//   - onleader: rotates the keys, and takes the steps that turn encryption on and off
//
// Elsewhere: internal/plane/wireguard, internal/plane/esp, internal/peer/secrets.go, integration/esp_test.go,
// spec/encryption.go, spec/conversion.go, api/encryption.go, internal/state/encryption.go,
// internal/state/conversion.go, internal/state/decryption.go, internal/state/publiccluster.go, overlay/converted.go,
// integration/encrypted_test.go, integration/encryptlater_test.go, integration/decrypt_test.go,
// integration/joinproof_test.go.
//
// Manual: docs/guides/encryption.md, docs/design/encryption.md.
package encryption
