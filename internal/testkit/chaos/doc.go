// Package chaos runs random commands and faults on a lab of real nodes, and checks Shoal's promises.
// docs/design/chaos.md says how to run it. Expected results come from the answers to commands (model.go), and are
// measured by requests from inside tasks. The agents' reports don't count.
//
// # Rounds
//
// A run consists of rounds. While a round's faults last, traffic and DNS work, or doctor on some node reports the
// problem. No agent keeps a core busy (calm.go). A failed command has changed nothing, unless its error says so.
//
// A round ends in a quiet point, at which all faults have ended (quiet.go). The cluster has 90 s to recover. Then:
//
//   - Acknowledged objects exist, and removed or rejected ones don't. All managers have the same state, and vote.
//   - Each service has its replicas, as far as placement allows. No address is assigned twice.
//   - A task on every node reaches each service and task, by name and by address, also with fragmented datagrams. Every
//     replica answers, and nothing else does.
//   - Published ports, routes, the floating address, network policy, IPv6, encryption, multicast, backends and networks
//     on the LAN work.
//   - Doctor reports no problem, and no log has an ERROR.
//   - Trace says that a connection arrives exactly if real connections do (trace.go). With an obstacle that Shoal can't
//     repair, trace must agree within 30 s (obstacle.go).
//
// Once in a run, all nodes lose their power (power.go). They boot in random order, with a pause before the managers
// have a majority. Within 30 s, the running nodes must serve their replicas at the old addresses. At the end everything
// is removed, and no namespace, device, process or mount may remain (left.go).
//
// During each round, two clients on every node change the same four objects (shared.go). Their history must be
// linearizable, including the reads at managers that are cut off. A rejected command never takes effect, and one that
// timed out may take effect later.
//
// # Rounds of deploys
//
// Three services get updates, scales, removals and stack deploys, first without a fault and then during one
// (deploys.go). Users add three faults (episode.go): a version that crashes after a random time, a command that
// overlaps a deploy, and a command that also names an unknown service. An observer then asks the services from each
// connected node, which is one that the fault doesn't concern (sight.go). It expects these results:
//
//   - After status 0 without a warning, only the command's version answers or runs, with the right number of replicas.
//   - After a warning, or a command that doesn't wait, the same holds within 20 s. A fault or a drain also gives
//     missing and surplus replicas that time.
//   - After "change":"none", the service is as before, and the new version never starts.
//   - After "change":"pending" without a fault, the change has begun. A rollback leads to the version before.
//   - After the end of a fault, no outdated version answers, and a deploy succeeds.
//
// Without a fault, the deploy of a version that crashes within the monitor period must fail. That of a sound version
// must succeed, also 20 s after a node or its disk has failed. Each command ends within its policy's timers and two
// minutes, also during a fault that spares most managers. Two single writers of one slot never overlap, and those on
// healthy nodes go on while most managers are well (writers.go).
//
// # Rounds of data
//
// A service writes to each kind of mount, and package records judges the records (data.go). Services are killed,
// updated, rolled back and scaled. Backup jobs are kept from the data's node, nodes are drained under running jobs, and
// a secret gets new versions. That happens without a fault, and then during any but copy. After lost-disk, reinstall
// and torn-file, the node's data counts as given up. A lab has no file server, so its shared storage is a directory
// that looks local.
//
// # Faults
//
// fault.go lists the faults. Two can overlap, so the managers can lose their majority for a while. These need more than
// their names:
//
//   - starve-agent leaves the agent 2 % of a core, and loss drops 3 to 12 % of a node's packets.
//   - mtu limits a node's link to 1,280 to 1,420 bytes, and data-path drops VXLAN between two nodes.
//   - plain-tcp and folding take that way from a stream, which must continue intact.
//   - kernel changes routes, addresses, devices, neighbours or nftables tables behind Shoal's back.
//   - lost-store deletes or truncates a stopped manager's Raft store, and torn-file damages another file.
//   - lost-majority continues with one manager, and lost-managers restores a snapshot. Services must keep working
//     meanwhile. Each happens at most once in a long run. If they or power-cut are selected, they happen in every
//     second round.
//
// Long runs also have half-dead machines (halfdead.go). Disks, cuts and clocks hit the leader every second time.
//
//   - stalled-disk and read-only-disk harm an ext4 on a loop device.
//   - copy boots a copy of a node while the original runs. If the original is cut off, the copy's disk stays in the
//     end.
//   - reinstall joins a node with an empty disk under its old name. That must work, or the error must name "node rm".
//   - clock steps an agent's wall clock by 30 s to 20 hours, and later back, which must do no harm. It changes the
//     agent's vDSO, and so needs amd64. Shims, tasks and files keep the true time.
//   - late-boot boots a node that has missed deploys and the end of a job, while no manager leads. No outdated version
//     may answer, and the job must not run again.
//
// # The mesh
//
// Two nodes are the relays, and three are behind NATs, some with random ports or without UDP (mesh.go). Further faults
// change a public address, block UDP, kill the mesh's process, and kill the busiest relay. After each quiet point they
// come one at a time (repair.go). No flow may pause for more than 5 s, and no task may restart, except on the dead
// relay. No packet between the nodes may show an address of the mesh, a VXLAN header, folded TCP or a payload
// (capture.go). Faults are left out if they need a common network, or could remove both relays.
package chaos
