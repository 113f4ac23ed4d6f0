// Repeating what was done with a TCP connection's last packet, until the kernel's clock ticks.
#pragma once

#include "packet.h"

#define RECENT_BITS 8
#define STIRRED_BITS 12

// way is what is done with a flow's packets.
struct way {
	struct flow to;
	struct hop hop;
};

struct repeat {
	__u64 cookie, jiffy;
	struct flow flow;
	__u32 from, generation;
	struct way way;
	__u16 node;
};

// Flows that share a place displace each other.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << RECENT_BITS);
	__type(key, __u32);
	__type(value, struct repeat);
} recent SEC(".maps");

// stirred has the jiffies at which a flow began or ended. That may have been on another CPU.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << STIRRED_BITS);
	__type(key, __u32);
	__type(value, __u64);
} stirred SEC(".maps");

// stir has a flow's next packets ask conntrack again.
static __always_inline void stir(const struct flow *f, __u64 now)
{
	__u64 *at = place_of(&stirred, STIRRED_BITS, f);
	if (at)
		*at = now;
}

// stir_both stirs a flow, and the answers to it. to is the flow after translation.
static __always_inline void stir_both(const struct flow *f, const struct flow *to, __u64 now)
{
	struct flow answer = reversed(to);
	stir(&answer, now);
	stir(f, now);
}

static __always_inline void remember(const struct packet *p, const struct way *w)
{
	struct repeat *r = place_of(&recent, RECENT_BITS, &p->flow);
	if (r)
		*r = (struct repeat){cookie, p->now, p->flow, p->from, p->generation, *w, p->node};
}

static __always_inline bool recall(const struct packet *p, struct way *w)
{
	const struct repeat *r = place_of(&recent, RECENT_BITS, &p->flow);
	if (!r || r->jiffy != p->now || !same(&r->flow, &p->flow) || r->cookie != cookie || r->from != p->from || r->node != p->node ||
	    r->generation != p->generation)
		return false;
	// A tick more, because conntrack sees a packet after stir does.
	const __u64 *at = place_of(&stirred, STIRRED_BITS, &p->flow);
	if (!at || p->now <= *at + 1)
		return false;
	*w = r->way;
	return p->size <= w->hop.mtu;
}
