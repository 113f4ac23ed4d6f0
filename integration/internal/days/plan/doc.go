// Package plan generates what users and bad luck do to a cluster in a day, and shrinks such days. A day is text, and
// depends only on its seed. Package play carries it out. docs/design/days.md says how to run both.
//
// # Words of a step
//
// as=USER chooses a step's user. LAN.7 is an address in the nodes' subnet, and backends run at LAN.254.
// --reserve-cpu=ROOM reserves all that is left on a node. These words stand for nodes, and a step is skipped if there
// is no such node:
//
//   - @shop_db.1 runs this replica, @shop_data has this volume's data, and @shop_data+1 comes after that node.
//   - @leader leads, @down is off, @inactive is drained or paused, and @worker was demoted.
//   - @front holds the floating address.
//
// "boot @down reinstalled" empties the data directory except for the volumes, and joins the node as before.
//
// # Spells
//
// One of these steps begins a spell. A world skips a fault that it can't stage, and a lab harms disks only if the
// machine has loop devices.
//
//   - cut, disk and copy are as in a scenario. A day ends with the spell that has a copy.
//   - "clock NODE OFFSET" steps the wall clock of the node's agent. Only a lab can.
//   - "unplug NODE" and "replug NODE" switch a node off or on, even if the managers lose their majority.
//   - "begin COMMAND" starts a command without waiting for it, and "finish" waits for all such commands.
//   - "wait DURATION" lets that time pass since the last fault or begin.
//
// "recover" ends the spell and its faults. In a spell, the replicas of an update with --env-add=LIFE=2s crash 2 s after
// they become healthy.
//
// # Days of data
//
// Such a day begins with the step only-data. Its services have default settings, and write to four kinds of mounts.
// Every third stack is deployed with --compose. Besides faults, its steps have users' mistakes: a renamed service, a
// mistyped volume, a constraint that excludes the data. Jobs meet drains, rollbacks and new versions of their secret.
// From seed 2,000,000,000 on, the named volumes have standbys, which meet all of that, and failovers.
package plan
