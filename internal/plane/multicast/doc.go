// Package multicast is the plane that copies multicast and broadcast. It is pure; package nft does the work.
//
// Each node reads which groups its tasks have joined, and gossips them with their endpoints. From these, [Desired]
// lists each group's members on this node, and the other nodes that have one. The sender's node copies a packet to
// both. A receiving node copies it only to its own members, so no packet is forwarded twice.
//
// Packets are copied as frames, before the network's namespace would route them. So their TTL stays, and conntrack,
// the load balancers and the rules of package policy never see them. The copying therefore checks the source address
// itself, and applies the rules of services on each member's node ([Admission]).
package multicast
