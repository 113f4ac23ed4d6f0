// Package ingress turns a [spec.View] into the routing mesh of published ports:
// every node answers on a published port, whether or not it runs a replica, and
// the server sees the client's own address.
//
// # One connection's way
//
//	client ──► host's namespace of node A      ovns on A                  ovns on B
//	           table INSTANCE-ingress:         package vip: VIP:80 ─►     vx ─► task
//	           A:8080 ─dnat─► VIP:80, route ─► a backend, here or by ───► (remembers
//	           to the VIP by the way out       vx                          that A sent it)
//	client ◄── A:8080 ◄─────────────────────── VIP:80 ◄────────────────── reply to A
//
// Nothing on this way rewrites the client's address, so B would answer the
// client by its own way out. Table shoal-ingress in the ovns prevents that: a
// connection that comes by vx from an address outside of the network gets the
// number of the entry node (told by the MAC of its vxlan device) as connection
// mark; replies get it as packet mark; and a rule and a table for each node send
// marked packets there.
//
// One client may use one source port for connections to two entry nodes. At B
// both look alike, so each entry node has a conntrack zone for the original
// direction, and the kernel moves the port of the second.
//
// # Modes
//
//   - ingress leads to the VIP on every node.
//   - local leads to table shoal-ingress on the same node, which balances over the
//     local replicas, and refuses at once when there is none.
//   - host is local with one task.
//
// For the last two the host sends to its ovns's own end of the way out, so that
// tasks' addresses need no routes on the host.
//
// # What else may reach a VIP
//
// The host routes only the packets of published ports to a VIP: see [Steering]. Its other
// packets to that address go where they would without Shoal. Ports that a program of
// the host has are not taken from it: see [Holder], and [Kept] for one that it has at a
// single address.
//
// # Priorities
//
// Address translation on the host is five before the usual priority, so that
// a port of ours wins against Docker's and firewalld's tables. The client's
// address is pinned on the way out (a translation to itself), because another
// table may masquerade everything.
//
// # Floating addresses
//
// The holder has a floating address as a local one, so its published ports answer there. The rest is the same
// static rules on every node, and elements that follow View.Holders and View.Former ([Floating]):
//
//   - The holder and the former holders are a chain. Each hands the packets of connections that it doesn't
//     know to the next, by the [Relay], and the last one resets them. Packets from outside begin at the head. So a
//     node has the right rule before it takes the address, and so have nodes that get an egress's replies by ECMP.
//   - A former holder takes packets without having the address, by a mark and a routing table of its own.
//   - Each node copies a segment of each connection to its witness, whose rules note it in a set. When the node
//     leaves the chain, the witness prompts the clients to send a segment, which the holder resets.
//
// # Egress addresses
//
//	task ─► ovns on A ──────── vx ─► ovns on holder ─────── way out ─► host ─────────► outside
//	        source: floating address   source: the Exit's Link         source: floating address
//
// The task's node decides by the task's device ([Bound]), and refuses whatever would take another way. After that
// the source address alone tells what to do ([Exit], [Alias]), so no node with a stale View can give the connection
// its own address. Replies return like those of a published port.
//
// # IPv6
//
// A network with an IPv6 subnet has all of this twice, in tables, routes and rules of each
// family. But for ::1: the kernel forwards nothing that was sent there.
package ingress
