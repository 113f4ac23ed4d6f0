// Marks, and the passage of packets between the two ends of an egress link.
#pragma once

#include "packet.h"

const volatile __u32 vxlan;   // index of the network's VXLAN device
const volatile __u32 way_out; // of its egress link; 0: none
const volatile __u32 vni;
const volatile __u16 port;        // of VXLAN
const volatile __u32 bypass_mark; // reserved.MarkBypass
const volatile __u16 by_kernel;   // reserved.IndexBypass
const volatile bool may_send;     // by the device that the program learns from

// Marks tell the next program what to do with a packet. A veth clears marks and bpf_redirect_peer
// doesn't, so nothing in another namespace can set them.
#define RECEIVED (bypass_mark | 1)   // decapsulated; cb[0] to cb[2] have the inner MAC addresses
#define TO_SEND (bypass_mark | 2)    // to be encapsulated; cb[0] has its priority
#define FOR_WIRE (bypass_mark | 3)   // encapsulated or folded; cb[0] has the device that sends it
#define FOR_KERNEL (bypass_mark | 4) // left to the VXLAN device
#define ANSWER (bypass_mark | 5)     // for the rules: reserved.MarkAnswer
#define RETURNED (bypass_mark | 6)   // for VXLAN after all: reserved.MarkPlainReturned
#define ARRIVED (bypass_mark | 7)    // from another node: reserved.MarkPlainArrived
#define ALIVE (bypass_mark | 8)      // only tells of an outer connection: reserved.MarkPlainAlive
#define MERGED (bypass_mark | 9)     // back from GRO: reserved.MarkPlainMerged
#define OFFERED (bypass_mark | 10)   // for the device of plain TCP
#define UNMERGED (bypass_mark | 11)  // RECEIVED, and worth a detour through GRO
#define TO_FOLD (bypass_mark | 12)   // cb[0] has the WireGuard device, cb[1] the kind of packet, cb[2] its priority
#define FOLDED (bypass_mark | 13)    // from a WireGuard device

#define PACKET_HOST 0
#define PAUSE (50 * hold) // of the bypass, after a packet was lost in it

// crossing is 1 while this CPU passes a packet from one end of an egress link to the other.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} crossing SEC(".maps");

// paused has the jiffies until which no packet takes the bypass.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} paused SEC(".maps");

static __always_inline void set_crossing(bool is)
{
	__u64 *c = only(&crossing);
	if (c)
		*c = is;
}

// intact tells whether packets may take the bypass. If the last one never arrived, an egress link
// is down or lacks its program, and the kernel takes over.
static __always_inline bool intact(__u64 now)
{
	__u64 *lost = only(&crossing), *until = only(&paused);
	if (!lost || !until)
		return false;
	if (*lost) {
		*lost = 0;
		*until = now + PAUSE;
	}
	return now >= *until;
}

static __always_inline int cross(struct __sk_buff *skb, __u32 dev, __u32 mark)
{
	set_crossing(true);
	skb->mark = mark;
	return bpf_redirect_peer(dev, 0);
}

static __always_inline int to_kernel(struct __sk_buff *skb)
{
	skb->mark = FOR_KERNEL;
	return bpf_redirect(vxlan, 0);
}
