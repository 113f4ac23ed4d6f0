// When datagrams may pass by the rules. See "Datagrams" in doc.go.
#pragma once

#include "conntrack.h"

// waiting has the last packet of a VXLAN device that was left to the rules on this CPU, or 0 once it has met them.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} waiting SEC(".maps");

static __always_inline void set_waiting(const struct __sk_buff *skb)
{
	__u64 *last = only(&waiting);
	if (last)
		*last = (__u64)skb;
}

// has_met_rules notes a packet that leaves for a task.
static __always_inline void has_met_rules(const struct __sk_buff *skb)
{
	__u64 *last = only(&waiting);
	if (last && *last == (__u64)skb)
		*last = 0;
}

// may_arrive reports whether a datagram from another node may pass by the rules.
static __always_inline bool may_arrive(void)
{
	const __u64 *last = only(&waiting);
	return last && !*last;
}

// is_accepted reports whether the rules have accepted packets like this one.
static __always_inline bool is_accepted(const struct packet *p, const struct tracked *c)
{
	if (p->proto == IPPROTO_TCP || c->assured)
		return c->answered;
	return c->answered || (c->confirmed && !c->reply && !c->mark);
}
