// Networks with rules of services: which connections the present rules allow. See "Rules" in doc.go.
#pragma once

#include "packet6.h"

const volatile bool has_rules;
const volatile __u64 secret;  // keeps tasks from computing seals
const volatile __u16 on_trial; // reserved.IndexRules

#define GENERATIONS 256 // rules.go has the same
#define SEALS_BITS 16

// generations counts the changes of rules, by the namespace's cookie. A count is odd during a change.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, GENERATIONS);
	__type(key, __u32);
	__type(value, __u32);
} generations SEC(".maps");

// A seal says that a generation of rules has let a client's packet pass to a server's port. Seals that
// share a place displace each other.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << SEALS_BITS);
	__type(key, __u32);
	__type(value, __u64);
} seals SEC(".maps");

static __always_inline __u32 generation(void)
{
	if (!has_rules)
		return 0;
	__u32 place = cookie % GENERATIONS;
	const volatile __u32 *g = bpf_map_lookup_elem(&generations, &place);
	return g ? *g : 1;
}

static __always_inline __u64 mix(__u64 h, __u64 x)
{
	h = (h ^ x) * 0x9e3779b97f4a7c15;
	return h ^ h >> 29;
}

static __always_inline __u64 seal_for(__u32 gen, __u8 proto, __be16 dport)
{
	return mix(mix(secret, cookie), (__u64)gen << 32 | proto << 16 | dport);
}

// seal_of has all that rules decide by. f is after translation.
static __always_inline __u64 seal_of(__u32 gen, __u8 proto, const struct flow *f)
{
	return mix(mix(seal_for(gen, proto, f->dport), f->src), f->dst);
}

static __always_inline __u64 seal_of6(__u32 gen, __u8 proto, const struct flow6 *f)
{
	__u64 h = seal_for(gen, proto, f->dport);
#pragma unroll
	for (int i = 0; i < 4; i++)
		h = mix(mix(h, f->src.word[i]), f->dst.word[i]);
	return h;
}

static __always_inline __u64 *seal_place(__u64 seal)
{
	__u32 place = seal >> (64 - SEALS_BITS);
	return bpf_map_lookup_elem(&seals, &place);
}

static __always_inline __u16 tag_of(__u32 gen)
{
	return on_trial | (__u16)(gen >> 1);
}

// try_rules tags a client's packet that is about to meet the rules. It gets a seal if it comes out.
static __always_inline void try_rules(struct __sk_buff *skb, const struct packet *p)
{
	if (has_rules && !(p->generation & 1))
		skb->tc_index = tag_of(p->generation);
}

// is_allowed tells whether the present rules have let such a packet of a client pass. If not, they try this
// one. f6 is the flow f of IPv6, or NULL. A reset only ends its connection, and needs no seal.
static __always_inline bool is_allowed(struct __sk_buff *skb, const struct packet *p, const struct flow *f, const struct flow6 *f6)
{
	if (!has_rules || (p->flags & ~ACK) == RST)
		return true;
	__u64 seal = f6 ? seal_of6(p->generation, p->proto, f6) : seal_of(p->generation, p->proto, f);
	const __u64 *at = seal_place(seal);
	if (at && *at == seal)
		return true;
	try_rules(skb, p);
	return false;
}

// seal_tried notes a packet that leaves the namespace with a tag of the present rules.
static __always_inline void seal_tried(struct __sk_buff *skb)
{
	__u16 tag = skb->tc_index;
	if (!has_rules || !(tag & on_trial))
		return;
	skb->tc_index = 0;
	__u32 gen = generation();
	if (gen & 1 || tag != tag_of(gen))
		return;
	__u64 seal;
	if (skb->protocol == bpf_htons(ETH_P_IP)) {
		const struct headers *h = first(skb, UDP_HEADERS);
		if (!h || !PLAIN(h->ip))
			return;
		struct flow f = flow_of(h);
		seal = seal_of(gen, h->ip.protocol, &f);
	} else {
		const struct headers6 *h = first(skb, UDP_HEADERS6);
		if (!h || !is_ipv6(h) || (h->proto != IPPROTO_TCP && h->proto != IPPROTO_UDP))
			return;
		struct flow6 f;
		copy_words(&f, (void *)h + AT6(src), sizeof(f));
		seal = seal_of6(gen, h->proto, &f);
	}
	__u64 *at = seal_place(seal);
	if (at && *at != seal)
		*at = seal;
}
