// Looking routes up. The kernel's answers are kept for a moment.
#pragma once

#include "packet6.h"

#define AF_INET 2
#define AF_INET6 10
#define FIB_LOOKUP_TBID (1 << 3) // BPF_FIB_LOOKUP_TBID; older kernels than 6.5 find no route with it
#define ROUTES_BITS 11

struct route {
	__u64 cookie;
	__u64 until; // jiffies; 64 bits never come round
	__be32 dst;
	__u32 table;
	struct hop hop;
};

// Addresses that share a place displace each other.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << ROUTES_BITS);
	__type(key, __u32);
	__type(value, struct route);
} routes SEC(".maps");

static __always_inline void *route_place(void *map, __u32 key)
{
	__u32 place = (key + ((__u32)cookie << 8)) * 0x9e3779b1 >> (32 - ROUTES_BITS);
	return bpf_map_lookup_elem(map, &place);
}

// ask_route asks the kernel. It returns for how many jiffies hop may be kept, or 0 and leaves hop alone.
static __always_inline __u32 ask_route(struct __sk_buff *skb, struct bpf_fib_lookup *q, __u32 flags, struct hop *hop)
{
	q->ifindex = skb->ifindex;
	q->tot_len = sizeof(struct iphdr); // with a length the lookup returns the route's MTU
	long rc = bpf_fib_lookup(skb, q, sizeof(*q), flags);
	if (rc != BPF_FIB_LKUP_RET_SUCCESS && rc != BPF_FIB_LKUP_RET_NO_NEIGH)
		return 0;
	*hop = (struct hop){q->ifindex, rc ? 0 : q->mtu_result};
	__builtin_memcpy(hop->macs, q->dmac, ETH_ALEN);
	__builtin_memcpy((__u16 *)hop->macs + ETH_ALEN / 2, q->smac, ETH_ALEN);
	return rc ? 1 : hold;
}

// route_to returns the route to an address in a table (0: the main table), or NULL if there is none.
// The result is valid until the next call.
static __always_inline const struct hop *route_to(struct __sk_buff *skb, __be32 dst, __u32 table)
{
	struct route *r = route_place(&routes, bpf_ntohl(dst) + (table << 16));
	__u64 now = bpf_jiffies64();
	if (!r)
		return NULL;
	if (r->cookie == cookie && r->dst == dst && r->table == table && now < r->until)
		return &r->hop;

	struct bpf_fib_lookup q = {.family = AF_INET, .ipv4_dst = dst};
	*(__u32 *)&q.h_vlan_proto = table; // tbid, in newer headers
	__u32 lasts = ask_route(skb, &q, table ? BPF_FIB_LOOKUP_DIRECT | FIB_LOOKUP_TBID : 0, &r->hop);
	if (!lasts)
		return NULL;
	r->cookie = cookie;
	r->until = now + lasts;
	r->dst = dst;
	r->table = table;
	return &r->hop;
}

struct route6 {
	__u64 cookie, until;
	struct addr6 dst;
	struct hop hop;
};

// Addresses that share a place displace each other.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << ROUTES_BITS);
	__type(key, __u32);
	__type(value, struct route6);
} routes6 SEC(".maps");

// route_to6 finds the route to an address of IPv6 in the main table, and tells whether there is one.
__noinline int route_to6(struct __sk_buff *skb, const struct addr6 *dst, __u64 now, struct hop *hop)
{
	struct route6 *r = dst ? route_place(&routes6, digest(dst)) : NULL;
	if (!r || !hop)
		return false;
	if (r->cookie == cookie && same_addr(&r->dst, dst) && now < r->until) {
		*hop = r->hop;
		return true;
	}
	struct bpf_fib_lookup q = {.family = AF_INET6};
	copy_words(q.ipv6_dst, dst, sizeof(*dst));
	__u32 lasts = ask_route(skb, &q, 0, &r->hop);
	if (!lasts)
		return false;
	r->cookie = cookie;
	r->until = now + lasts;
	r->dst = *dst;
	*hop = r->hop;
	return true;
}
