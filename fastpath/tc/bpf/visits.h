// Connections from other nodes' tasks that conntrack doesn't know yet. See "Visits" in doc.go.
#pragma once

#include "packet.h"

#define VISITS_BITS 14
#define WELCOME_BITS 10

// Bits of a visit's state. visits.go has the same.
#define FILLING 0x01
#define IN_USE 0x02
#define ACKED 0x04 // the client has completed the handshake
#define CLIENT_DONE 0x08
#define SERVER_DONE 0x10
#define DONE (CLIENT_DONE | SERVER_DONE)

struct visit {
	__u64 cookie;
	__u64 until;      // jiffies: so long a visit that is DONE keeps its place, for the last ACK
	struct flow flow; // from the client
	__u32 state;      // changes atomically
};

// A connection whose place is taken goes to conntrack.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(map_flags, BPF_F_MMAPABLE);
	__uint(max_entries, 1 << VISITS_BITS);
	__type(key, __u32);
	__type(value, struct visit);
} visits SEC(".maps");

// A welcome says that the rules have lately accepted a connection from a client to a server's port.
struct welcome {
	__u64 cookie, until;
	struct flow flow; // without the client's port
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << WELCOME_BITS);
	__type(key, __u32);
	__type(value, struct welcome);
} welcomes SEC(".maps");

static __always_inline void welcome(const struct packet *p)
{
	struct flow f = {p->flow.src, p->flow.dst, 0, p->flow.dport};
	struct welcome *w = place_of(&welcomes, WELCOME_BITS, &f);
	if (w)
		*w = (struct welcome){cookie, p->now + hold, f};
}

static __always_inline bool is_welcome(const struct packet *p)
{
	struct flow f = {p->flow.src, p->flow.dst, 0, p->flow.dport};
	const struct welcome *w = place_of(&welcomes, WELCOME_BITS, &f);
	return w && p->now < w->until && w->cookie == cookie && same(&w->flow, &f);
}

// arrive begins a visit with a SYN. known: the place has an earlier connection with the same ports.
static __always_inline bool arrive(const struct packet *p, struct visit *v, __u32 state, bool known)
{
	if (!p->bypassed || !is_welcome(p)) {
		if (known)
			__sync_val_compare_and_swap(&v->state, state, 0);
		return false;
	}
	bool free = !(state & (FILLING | IN_USE)) || ((state & DONE) == DONE && p->now >= v->until);
	if (!(known || free) || __sync_val_compare_and_swap(&v->state, state, FILLING) != state)
		return false;
	v->cookie = cookie;
	v->flow = p->flow;
	__sync_lock_test_and_set(&v->state, IN_USE);
	return true;
}

// visiting tells whether a TCP packet belongs to a visit, and notes how far the visit is.
static __always_inline bool visiting(const struct packet *p, bool inward)
{
	struct flow f = inward ? p->flow : reversed(&p->flow);
	struct visit *v = place_of(&visits, VISITS_BITS, &f);
	if (!v)
		return false;
	__u32 state = *(volatile __u32 *)&v->state;
	bool known = state & IN_USE && v->cookie == cookie && same(&v->flow, &f);
	if (p->flags == SYN)
		return arrive(p, v, state, known);
	if (!known)
		return false;
	__u32 news = inward ? ACKED : 0;
	if (p->flags & (FIN | RST)) {
		news |= p->flags & RST ? DONE : inward ? CLIENT_DONE : SERVER_DONE;
		v->until = p->now + hold;
	}
	// If the agent has just handed the visit over, conntrack has to see this.
	return !(news & ~state) || __sync_fetch_and_or(&v->state, news) & IN_USE;
}
