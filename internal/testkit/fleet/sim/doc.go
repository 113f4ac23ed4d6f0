// Package sim gives the agents of package fleet machines with just enough truth for users' commands: volumes with
// files, images with digests, and programs (package app) that take time and can fail. No packet of a task is sent.
//
// Machines have their addresses on the loopback device, and mount volumes of a file server. So the process needs a
// network namespace and a mount namespace of its own. A cut drops real packets of gossip and of the control port.
//
// # Files
//
// The agent finds its node's files and mounts through agent.Config.Files. Nothing keeps a task from writing to a
// read-only mount.
//
//   - Volumes are on the task's node. The real runtime's package taskvolumes decides which volumes a task gets.
//   - Bind mounts and the paths of a host task are on its node, too. Each node has every source: an empty directory, or
//     its own copy of the scenario's file or directory, except those below laptop/.
//   - Paths below /mnt/nfs, and volumes of the type nfs or cifs, are on one file server. Each node reaches it through
//     any cut. device=:/db is /mnt/nfs/db.
package sim
