// Package play carries out the steps of package plan on a world, and checks Shoal's promises after each. Each replica
// tells the test when it starts, becomes healthy, writes a record and is stopped. The checks compare these reports and
// the nodes' disks with what Shoal says. The cluster gets a minute to settle after each step.
//
// # Promises
//
//  1. A replica or job starts on the newest acknowledged data, or waits. It doesn't wait for a removed node if another
//     node has imported a backup.
//  2. No two tasks write to one copy of a volume, unless the user asked for that.
//  3. After a command succeeds, the cluster comes to run what it said, and virtual IPs lead to exactly the healthy
//     replicas or backends. After an error nothing has changed, unless the error says so. A completed job has run, and
//     doesn't run again. One with a schedule doesn't start early. Encryption completes while all nodes are up, and
//     stays on until an admin turns it off.
//  4. Shoal removes no image or data that a service needs.
//  5. A planned step leaves as many healthy replicas as the update settings require. Changing routes, floating
//     addresses, encryption or cluster settings stops none, and neither does an update to an image that doesn't exist.
//  6. A user changes nothing in another stack, sees none of its passwords, and stays within the quota.
//  7. Doctor names each node that is down, each service that lacks replicas or backends, and each floating address that
//     no node may hold. It gives no false warning.
//  8. A slot keeps its stable addresses. No task has the address of another task or a node, or a floating address.
//  9. Exactly one running node holds a floating address, if any may. Each proxy has exactly the services' routes,
//     certificates and healthy replicas.
//  10. A node that boots while no manager answers starts its replicas, except single writers and jobs.
//  11. Each command ends. When it exits with 0 and no warning, its version has run. From then on, no other version and
//     no removed replica runs on a connected node, or answers a task there. A node is connected if no fault of the
//     spell has concerned it. After "svc rm" and --prune, replicas may run on for 35 s without clients. A command that
//     another one overtakes needs only a moment of its own. After "change":"none", nothing has changed. A rollback
//     after a failed update restores the version before it.
//  12. No two single writers of a slot write at once. One on a connected node goes on while most managers are well.
//  13. No acknowledged record is missing, no two tasks write to one file at once, and no job runs unasked. Package
//     records judges this.
//
// The check of promises 11 and 12 asks no manager. It queries a task's name server, and follows the virtual IP to the
// programs that answer: on a lab with real connections, and in the simulation through each kernel's tables. On a lab,
// the other checks leave out the targets of virtual IPs and proxies, and the tasks' addresses on the LAN.
package play
