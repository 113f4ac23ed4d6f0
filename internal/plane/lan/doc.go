// Package lan is the plane of tasks on a LAN. It is pure; package host does the work.
//
// A task's device gets its addresses only after nobody has answered a probe for them, and then announces them. If the
// parent has no link for long, the device is switched off and probes again afterwards: the task's successor may have
// the address by then.
//
// The kernel doesn't let a parent talk to its own macvlan devices. So the node has one more of them on each parent, the
// gate. It answers no ARP, which would draw the node's traffic to it. Both sides have permanent neighbours instead.
package lan
