// What the host does with VXLAN that the programs can't repeat.
#pragma once

#include "cargo.h"

#define VXLAN_FLAGS bpf_htonl(1 << 27) // RFC 7348, section 5
#define TREATED_NS (30 * 1000000000ull)

// obstacles.go has the same.
enum treatment { MARKED, CLASSIFIED, VARIED, TREATMENTS };

// treated has for each treatment the time of CLOCK_MONOTONIC until which the bypass doesn't send.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, TREATMENTS);
	__type(key, __u32);
	__type(value, __u64);
} treated SEC(".maps");

// is_treated notes if a packet got a treatment, and tells whether any packet got it lately. The host's
// rules may treat only some packets, and would hardly see these while the bypass sends.
static __always_inline bool is_treated(__u32 treatment, bool got, __u64 ns)
{
	__u64 *until = bpf_map_lookup_elem(&treated, &treatment);
	if (until && got && *until != ns + TREATED_NS)
		*until = ns + TREATED_NS;
	return !until || ns < *until;
}

// is_marked is is_treated for the mark and the priority of a packet that the kernel sends.
static __always_inline bool is_marked(struct __sk_buff *skb, const struct cargo *load, __u64 ns)
{
	bool marked = is_treated(MARKED, skb->mark, ns);
	return is_treated(CLASSIFIED, skb->priority && skb->priority != load->priority, ns) || marked;
}

// may_bypass tells whether a packet may skip the host's rules. These decide on each new connection,
// so they get both SYNs. A reset must not overtake packets that wait in the VXLAN device.
static __always_inline bool may_bypass(const struct cargo *load)
{
	return !(load->flags & (SYN | RST));
}
