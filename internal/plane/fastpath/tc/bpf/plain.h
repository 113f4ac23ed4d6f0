// Offering TCP to the device of plain TCP. See "Plain TCP" in doc.go.
#pragma once

#include "packet6.h"

const volatile bool has_plain;
const volatile __u16 to_merge; // reserved.IndexMerge

#define CARRIED_BITS 12
#define CARRIED (20 * hold) // longer than the time between two keepalives of an outer connection

// plain_devs has that device's index, by the namespace's cookie. The kernel removes an entry with its device.
struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP_HASH);
	__uint(max_entries, 4096);
	__type(key, __u32);
	__type(value, __u32);
} plain_devs SEC(".maps");

// carried has the jiffies until which the device gets all packets between two ports. Ports that share a place
// only take a detour.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << CARRIED_BITS);
	__type(key, __u32);
	__type(value, __u64);
} carried SEC(".maps");

// carried_until returns the place of a TCP packet's ports, which is the same in both directions, or NULL.
static __always_inline __u64 *carried_until(struct __sk_buff *skb)
{
	const struct headers *h = first(skb, sizeof(*h));
	const struct headers6 *h6 = first(skb, sizeof(*h6));
	__u32 place;
	if (h && is_tcp(h))
		place = h->tcp.source ^ h->tcp.dest;
	else if (h6 && is_ipv6(h6) && h6->proto == IPPROTO_TCP)
		place = h6->tcp.source ^ h6->tcp.dest;
	else
		return NULL;
	place = (bpf_ntohs(place) ^ cookie) % (1 << CARRIED_BITS);
	return bpf_map_lookup_elem(&carried, &place);
}

// note_carried has the device get the packets between a packet's ports for some jiffies.
__noinline int note_carried(struct __sk_buff *skb, __u32 jiffies)
{
	__u64 *until = carried_until(skb), then = bpf_jiffies64() + jiffies;
	if (until && *until < then)
		*until = then;
	return 0;
}

// plain_index returns the index of the device, or 0 if the network has none.
static __always_inline __u32 plain_index(void)
{
	__u32 key = cookie;
	const __u32 *dev = bpf_map_lookup_elem(&plain_devs, &key);
	return dev ? *dev : 0;
}

// plain_dev is plain_index if the device is to get a packet for another node, and 0 if not.
__noinline int plain_dev(struct __sk_buff *skb)
{
	const __u64 *until = carried_until(skb);
	return until && (skb->gso_size || bpf_jiffies64() < *until) ? plain_index() : 0;
}

// offer gives the device such a packet, from an ingress. The device's own egress would split it.
static __always_inline int offer(struct __sk_buff *skb, __u32 dev)
{
	skb->tc_index = 0; // a task may have set it
	return bpf_redirect_peer(dev, 0);
}
