// Package volumes keeps replicas with their data, moves and backs up that data, and keeps to one writer.
//
// # Map
//
//   - treesync: copies a directory tree in rounds that send only the changed blocks
//   - volumehome: chooses the node for a command that names a volume
//   - onnode/mover: reports a node's volumes, does its part of a move, and gets images before a stop
//   - onnode/backup: exports a volume as it is at one moment
//   - onnode/plugins: reports a node's volume plugins
//   - onnode/storage: tells what a replica's mounts are, and keeps the volumes that its successors inherit
//   - onnode/writers: renews the leases of single writers
//   - onleader: takes the nodes' lists, and hands out the steps of moves
//   - onleader/leases: grants leases, and ends those that have run out
//
// Elsewhere: internal/runtime/taskvolumes,
// spec/volume*.go, spec/storage.go, spec/writer.go, internal/state/volume*.go, internal/state/storage.go,
// internal/state/writers*.go, internal/runtime/volume,
// cmd/shoal/internal/volumecmd, integration/volume*_test.go, integration/data*_test.go.
//
// In internal/state, start with volumes.go. pickFor in volumeplace.go decides which nodes may take a replica with data.
// The filter "data" in filters.go only applies that decision.
//
// Manual: docs/guides/volumes.md, docs/operate/backup.md.
package volumes
