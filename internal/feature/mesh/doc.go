// Package mesh finds a way between each pair of nodes, and carries their WireGuard packets on it. It opens no socket
// itself: package process gives it those, and WireGuard.
//
// A way is a UDP address, a TCP connection (a link), or a relay: a third node that has one of the first two to both ends.
// A node uses a way only after the other end has answered a ping on it. Pings and their answers are notes, which are
// sealed with a key that only the pair can derive. Each direction of a pair chooses by itself, and packets count on any
// way, so the ends never have to agree.
//
// Each node keeps ways to a few relays, its homes. They tell it its public address, and pass on its calls. A call has the
// caller's addresses, and its answer those of the other end. Then both send to these, which opens ordinary NATs.
//
// A node believes what it has measured: that a way is a LAN, that it loses few packets (loss.go), and that strangers
// reach this node, which makes it a relay (entry.go).
//
// A pair without traffic sleeps, and costs neither packets nor time.
//
// # Map
//
//   - process: the mesh's process, with its device and both kinds of WireGuard
//   - udp: its UDP sockets
//   - waytext: the words for ways, which node ls, doctor, trace and the page share
//   - onnode: starts the process, tells it of the nodes, and moves a node into the mesh
//   - onleader: turns the mesh on, and keeps the ways that nodes report
//
// Elsewhere: internal/model/distance,
// spec/mesh*.go, api/mesh.go, internal/state/mesh.go, gossip/distances.go, internal/lab/site.go, integration/mesh*_test.go.
//
// Manual: docs/guides/mesh.md.
package mesh
