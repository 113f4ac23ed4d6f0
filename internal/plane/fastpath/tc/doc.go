// Package tc is the fast path of package fastpath in the kernel: eBPF programs (bpf/) on the devices
// of a network's namespace, and on those of the underlay and of WireGuard.
//
// A packet passes by its network's rules if
//
//   - it is TCP or UDP without IP options or extension headers, no fragment, and no SYN or FIN (but see
//     Short connections);
//   - the route to its source leads back to the device that it came from, so no task can use
//     another's address; or it comes from the node whose published port its connection entered by;
//   - conntrack knows its connection, has seen both directions, and hasn't seen it close (but see Datagrams);
//   - the routes lead it to a task, a node or the client of a published port, and it isn't too big;
//   - the network has no rules of services, or it is an answer, or it has a seal (see Rules).
//
// All others meet the rules, which drop and count as ever. The program keeps conntrack's answer
// about a TCP connection for a jiffy, and routes for a tenth of a second: so long, at most, packets
// pass after an entry, a route or a neighbour has been removed.
//
// # Rules
//
// Rules of services decide by a client's address, a server's address and port, and the protocol. The programs
// don't evaluate them. They tag a client's packet that they leave to the rules, and a program at the egress of the
// devices makes a seal of these four values if the packet comes out (bpf/rules.h). Packets with a seal
// pass by the rules, and may begin visits.
//
// A seal is valid for one generation of the rules. [Dataplane.ChangeRules] ends the generation, hands the network's
// visits over to conntrack, has the rules changed, and begins the next. So each client's next packet meets
// the new rules. If the agent is killed in between, all packets of clients meet them. Programs that don't know these
// generations are removed first.
//
// # Connection tracking
//
// Conntrack sees only some packets of such a connection. The program leaves it a packet of a UDP stream
// every second, and sets a TCP entry's time itself (bpf/awaited.h):
//
//   - 10 s after a reset.
//   - 300 s after data, or a probe of a closed window, that follows a tenth of a second of silence.
//     Retransmissions to a peer that has vanished are such packets.
//   - The time of an open connection after any other packet. A peer that is alive answers those that
//     shorten the time, so the last packet of an idle connection always restores it.
//
// Conntrack must not take the packet after those that it missed for one of another connection: see
// sysctls. These stay when the program is removed, for the connections that used it.
//
// # Datagrams
//
// A UDP flow between tasks needs no answer: conntrack has its entry only if the rules accepted its first
// datagram. Until conntrack takes a flow for a stream, it gets a datagram in each tenth of a second.
//
// Datagrams keep their order. A VXLAN device delivers batches, and the program gets all of one before the
// rules get any. So after it has left a packet to the rules, it leaves them all datagrams until the batch is
// over. It is over when shoal_receive runs on that CPU. Without the host bypass, it is over when the last packet
// that was left to the rules goes to its task, or when the program of another device runs.
//
// # IPv6
//
// Connections between tasks have all of this, also through virtual IPs (bpf/ipv6.h). Published ports and
// sockets are for IPv4 only.
//
// # Short connections
//
// Most packets of a short connection open or close it. So while a network has more than ten new
// connections in a tenth of a second, the rules see only the two SYNs of most. They still
// accept, balance and translate each connection. The program follows it from there, and sets its
// entry's time as conntrack would. The entry's state stays SYN_RECV. From this state conntrack can
// take over with any packet, so the program can be removed at any time.
//
//   - A connection that is still open after a second goes back to conntrack with the client's next packet.
//   - A closed one is kept for 10 s instead of 120, because a full table can't tell that it is closed.
//   - A SYN from a closed connection's port ends the entry, and is balanced anew.
//
// # Host bypass
//
// TCP between nodes also passes by the VXLAN device and the host's IP stack, and so does UDP on the
// sender's node. It changes namespaces by the network's egress link:
//
//	task ─► shoal_fast ─────────────────────► encapsulate ─► shoal_cross ─► underlay
//	            └─► rules ─► shoal_send ──────────┘                            ▲
//	                             └─► VXLAN device ─► host's rules ─► shoal_learn
//
//	underlay ─► shoal_receive ─► shoal_fast ─► task, or the network's rules
//	                 └─► host's rules ─► VXLAN device ─► shoal_fast
//
// The bypass decides nothing. For each other node and network, it repeats for a tenth of a second
// what the kernel did with a packet. If the host's firewall drops VXLAN, IPsec encrypts it, or a route
// leads it to another device, shoal_learn sees no packet, and there is nothing to repeat. SYNs and
// resets always take the kernel's way, so the host's rules decide on each connection.
//
// Older kernels have only a part of this, or none: see [Lacks].
//
// Where repeating would give another result, the bypass stands back in that direction (obstacles.go). The
// agent finds filters that it would skip, and rules that have to see each packet. shoal_learn finds
// rules that mark or classify packets, or treat some differently, and then nothing is sent for 30 s.
//
// # Plain TCP
//
// A network's namespace may have a device of package internal/feature/plaintcp. The programs give it large TCP
// packets for other nodes, and all packets of connections that it has lately delivered (bpf/plain.h). It returns
// those that it doesn't carry. What it delivers is treated like a packet of the VXLAN device.
//
// The host bypass skips the GRO of the VXLAN device. Where the card merges no packets either, full ones pass that
// device for its GRO.
//
// # Folding
//
// The kernel splits VXLAN into single packets before a WireGuard device, which could take a large TCP packet whole. So
// on a network in WireGuard, the programs fold TCP instead (bpf/fold.h): the packet gets an IPv6 header whose addresses
// contain the two nodes' numbers, the VNI and the tasks' addresses. Tasks' IPv6 addresses must share 96 bits for that.
// No connection has any state.
//
//	task ─► shoal_fast: fold ─────────────────► shoal_cross ─► WireGuard
//	            └─► rules ─► shoal_send ─► VXLAN device ─► host's rules ─► shoal_wg_learn
//
//	WireGuard ─► shoal_wg_in ─► shoal_fast: unfold ─► task, or the network's rules
//
// The xfrm device of package internal/plane/esp counts as a WireGuard device here.
//
// No folded packet can leave a node in the clear. The programs send it only to a device at which shoal_wg_learn has seen
// the network's VXLAN. It is folded before it leaves the network's namespace, and unfolded inside. In between, its source
// is a multicast address, which every IP stack drops.
//
// As with the host bypass, the kernel decides. A node folds only while its kernel has lately sent VXLAN to the other node,
// and has delivered some from there. To find that out, it sends the headers of a packet by VXLAN twice in 0.1 s.
// It also needs that node's consent, which proves the whole way: a node with dense
// traffic sends a folded call, and the other answers with a reply or with folded data. Consent lasts for 0.2 s. So a node
// of an older version, or one that has lost a program, soon gets VXLAN again.
//
// # Visits
//
// A connection between the addresses of two tasks needs no translation. When the rules of a busy
// network have accepted one between two nodes, further ones from that client to that port are visits
// for a tenth of a second. None of their packets meets the rules or conntrack. Each of the two nodes
// decides that by itself, and its program notes in an array how far each visit is.
//
// Rules of services need to know which side is the client. So the agent gives a
// visit an entry in conntrack after one to two seconds, and before their programs go. A visit begins
// only shortly after the agent has looked for such visits. Visits of a killed agent
// continue, and the next agent hands them over (retire.go). Without that, conntrack takes the side that speaks
// first for the client. An answer that has to meet the rules, because it is too big, has a mark that they accept.
//
// NAT can't avoid the ports of visits. So a client that the rules have led to a server's port has no
// visits there for two minutes.
//
// # Sockets
//
// [Sockets] has programs at the root of the control groups (bpf/socket.c). In a task's connect(2)
// they replace a virtual IP by a replica's address, and getpeername(2) still returns the virtual IP.
// They know tasks by their network namespaces, and leave out sockets that may share their port, and
// those of MPTCP. They end with the agent, so that they never use replicas that nobody updates.
// The rules then balance every connection.
//
// Such a connection is bound to its replica. So the program on its task's device does what conntrack
// would do after the replica's entries were deleted (bpf/rescue.h): it resets the connection, or
// leads a repeated SYN to another replica.
//
// # Who owns it
//
// A filter's name has a digest of the programs and their constants. So the next agent knows whether
// a program is right, and replaces another in one step. The bypass, visits and seals belong to their agent,
// and the next agent replaces the programs that used them. The kernel removes a filter with its device. An agent
// without the fast path removes filters as strays (package overlay/vxlan). The filters keep the
// maps of Sockets alive, and the next agent finds these by name.
package tc
