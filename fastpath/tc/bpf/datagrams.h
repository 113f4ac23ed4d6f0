// When datagrams may pass by the rules. See "Datagrams" in doc.go.
#pragma once

#include "conntrack.h"

// in_turn is 1 while no packet of a VXLAN device waits for the rules on this CPU.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} in_turn SEC(".maps");

static __always_inline void set_in_turn(bool is)
{
	__u64 *t = only(&in_turn);
	if (t)
		*t = is;
}

// may_arrive reports whether a datagram from another node may pass by the rules.
static __always_inline bool may_arrive(void)
{
	const __u64 *t = only(&in_turn);
	return t && *t;
}

// is_accepted reports whether the rules have accepted packets like this one.
static __always_inline bool is_accepted(const struct packet *p, const struct tracked *c)
{
	if (p->proto == IPPROTO_TCP || c->assured)
		return c->answered;
	return c->answered || (c->confirmed && !c->reply && !c->mark);
}
