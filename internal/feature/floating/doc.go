// Package floating keeps an address on one living node, without the managers.
//
// # Map
//
//   - election: decides which node holds an address; pure
//   - announce: addresses on devices, and frames of ARP and NDP: state and diff
//   - announce/host: the same with netlink and packet sockets
//   - onnode: runs the elections, and does what they ask
//   - onleader: answers the calls, and knows the holders
//
// Elsewhere: spec/address.go, api/address.go, control/state/address.go, ingress/nft/floating.go,
// cmd/shoal/internal/addresscmd, integration/holder_test.go.
//
// Feature level: 11 and 23.
//
// Manual: docs/guides/floating-addresses.md.
package floating
