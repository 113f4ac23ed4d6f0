// Package volumes keeps replicas with their data, moves, copies and backs up that data, and keeps to one writer.
//
// # Map
//
//   - treesync: copies a directory tree in rounds that send only what has changed
//   - restic: runs the program that keeps backups
//   - volumehome: chooses the node for a command that names a volume
//   - onnode/mover: reports a node's volumes, does its part of a move, and gets images before a stop
//   - onnode/moment: pauses the writers for the last changes of a copy
//   - onnode/standby: keeps a copy of one moment on another node
//   - onnode/backup: exports a volume as it is at one moment
//   - onnode/plugins: reports a node's volume plugins
//   - onnode/storage: tells what a replica's mounts are, keeps the volumes that its successors inherit, and measures volumes
//   - onnode/writers: renews the leases of single writers
//   - onleader: takes the nodes' lists, hands out the steps of moves, and gives volumes their standbys
//   - onleader/backups: has backups made at their times, and lists and restores them
//   - onleader/leases: grants leases, and ends those that have run out
//
// Elsewhere: internal/runtime/taskvolumes, internal/kernel/writes, internal/state/standby*.go, internal/state/backups.go,
// spec/volume*.go, spec/storage.go, spec/writer.go, internal/state/volume*.go, internal/state/storage.go,
// internal/state/writers*.go, internal/runtime/volume,
// cmd/shoal/internal/volumecmd, integration/volume*_test.go, integration/data*_test.go.
//
// In internal/state, start with volumes.go. pickFor in volumeplace.go decides which nodes may take a replica with data.
// The filter "data" in filters.go only applies that decision.
//
// Manual: docs/guides/volumes.md, docs/guides/standby.md, docs/operate/backup.md.
package volumes
