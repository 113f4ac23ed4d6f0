// Package floating keeps an address on one living node, without the managers.
//
// # Map
//
//   - election: decides which node holds an address; pure
//   - onnode: runs the elections, and does what they ask
//   - onleader: answers the calls, and knows the holders
//
// Elsewhere: internal/plane/announce,
// spec/address.go, api/address.go, internal/state/address.go, internal/plane/ingress/nft/floating.go,
// cmd/shoal/internal/addresscmd, integration/holder_test.go.
//
// Manual: docs/guides/floating-addresses.md.
package floating
