// Connections between this node's tasks and other nodes' that conntrack doesn't know yet. See
// "Visits" in doc.go.
#pragma once

#include "awaited.h"
#include "brief.h"
#include "bypass.h"
#include "conntrack.h"
#include "routes.h"
#include "rules.h"

const volatile bool has_visits;

#define VISITS_BITS 14
#define WELCOME_BITS 12
#define BARRED_MS 120000 // longer than a server keeps a closed connection's ports

// Bits of a visit's state. visits.go has the same.
#define FILLING 0x01
#define IN_USE 0x02
#define ACKED 0x04 // the client has completed the handshake
#define CLIENT_DONE 0x08
#define SERVER_DONE 0x10
#define OUTWARD 0x40 // the client is on this node
#define AWAITING 0x80 // the last packet asks for an answer
#define OF_IPV6 0x100
#define LATE 0x200 // the server has sent data after the client's FIN, and may have to repeat it
#define DONE (CLIENT_DONE | SERVER_DONE)

// An agent also reads the visits of other versions: add members only at the end.
struct visit {
	__u64 cookie;
	__u64 until;      // jiffies: so long a visit that is DONE keeps its place, for the last ACK
	struct flow flow; // as it comes from the other node
	__u32 state;      // changes atomically
	struct addr6 src, dst; // with OF_IPV6; flow has their digests
};

// Who has sent a packet of a visit.
enum side { NO_VISIT, CLIENT, SERVER };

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
	__u64 barred_until; // jiffies: so long there is no welcome
	struct flow flow;   // without the client's port
};

// Not one for each CPU: a client's SYN is sent where it runs, and its ACK where the answer arrives.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << WELCOME_BITS);
	__type(key, __u32);
	__type(value, struct welcome);
} welcomes SEC(".maps");

// watched has the time of CLOCK_MONOTONIC until which visits may begin. The agent advances it with each sweep.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} watched SEC(".maps");

static __always_inline bool is_watched(void)
{
	const __u64 *until = only(&watched);
	return until && bpf_ktime_get_coarse_ns() < *until;
}

static __always_inline bool is_for(const struct welcome *w, const struct flow *f)
{
	return w->cookie == cookie && w->flow.src == f->src && w->flow.dst == f->dst && w->flow.dport == f->dport;
}

static __always_inline struct welcome *welcome_place(const struct flow *f)
{
	return place_of(&welcomes, WELCOME_BITS, &(struct flow){f->src, f->dst, 0, f->dport});
}

static __always_inline void welcome(const struct packet *p)
{
	struct welcome *w = welcome_place(&p->flow);
	if (w && !(is_for(w, &p->flow) && p->now < w->barred_until))
		*w = (struct welcome){cookie, p->now + hold, 0, p->flow};
}

// bar keeps a client's connections to a server's port in conntrack, because the rules have translated
// one to it. NAT can avoid only those client ports that conntrack knows.
static __always_inline void bar(const struct flow *f, __u64 now)
{
	struct welcome *w = welcome_place(f);
	if (w)
		*w = (struct welcome){cookie, 0, now + JIFFIES(BARRED_MS), *f};
}

static __always_inline bool is_welcome(const struct packet *p)
{
	const struct welcome *w = welcome_place(&p->flow);
	return w && p->now < w->until && is_for(w, &p->flow);
}

// is_known tells whether conntrack has a TCP packet's flow, or with back the answers to it. f6 is the flow of IPv6, or NULL.
static __always_inline bool is_known(struct __sk_buff *skb, const struct packet *p, const struct flow6 *f6, const bool back)
{
	struct tracked c;
	if (!f6) {
		struct flow f = back ? reversed(&p->flow) : p->flow;
		return is_tracked(skb, &f, &c);
	}
	struct flow6 f = back ? reversed6(f6) : *f6;
	struct nf_conn *ct = entry_of(skb, &f, sizeof(f), IPPROTO_TCP, &c);
	if (!ct)
		return false;
	bpf_ct_release(ct);
	return true;
}

// may_leave tells whether a task's SYN may begin a visit. The server has to be on another node.
// And conntrack must not use these ports for another connection.
static __always_inline bool may_leave(struct __sk_buff *skb, const struct packet *p, const struct flow6 *f6)
{
	struct hop hop = {};
	const struct hop *r = !f6 ? route_to(skb, p->flow.dst, 0) : route_to6(skb, &f6->dst, p->now, &hop) ? &hop : NULL;
	return r && r->dev == vxlan && p->size <= r->mtu && !is_known(skb, p, f6, true);
}

// begin begins a visit with a SYN. known: the place has an earlier connection with the same ports.
static __always_inline bool begin(struct __sk_buff *skb, const struct packet *p, const struct flow6 *f6, struct visit *v, const struct flow *f, __u32 state, bool known)
{
	bool inward = p->from == vxlan;
	bool free = !(state & (FILLING | IN_USE)) || ((state & DONE) == DONE && p->now >= v->until);
	if (!(known || free) || !is_welcome(p) || !is_watched() || !is_allowed(skb, p, &p->flow, f6) || !(inward || may_leave(skb, p, f6))) {
		if (known)
			__sync_val_compare_and_swap(&v->state, state, 0);
		return false;
	}
	if (__sync_val_compare_and_swap(&v->state, state, FILLING) != state)
		return false;
	v->cookie = cookie;
	v->flow = *f;
	if (f6) {
		v->src = inward ? f6->src : f6->dst;
		v->dst = inward ? f6->dst : f6->src;
	}
	state = IN_USE | (inward ? 0 : OUTWARD) | (f6 ? OF_IPV6 : 0);
	__sync_lock_test_and_set(&v->state, state);
	// If the rules have begun to change, the agent may have looked for visits already.
	if (generation() != p->generation) {
		__sync_val_compare_and_swap(&v->state, state, 0);
		return false;
	}
	busy(p->now);
	return true;
}

// is_between tells whether a visit has the whole addresses of a packet.
static __always_inline bool is_between(const struct visit *v, __u32 state, const struct flow6 *f6, bool inward)
{
	if (!f6)
		return !(state & OF_IPV6);
	return state & OF_IPV6 && same_addr(inward ? &v->src : &v->dst, &f6->src) && same_addr(inward ? &v->dst : &v->src, &f6->dst);
}

// visiting tells whether a TCP packet belongs to a visit, and notes how far the visit is. f6 is the flow of
// IPv6, or NULL.
static __always_inline enum side visiting(struct __sk_buff *skb, const struct packet *p, const struct flow6 *f6)
{
	bool inward = p->from == vxlan;
	struct flow f = inward ? p->flow : reversed(&p->flow);
	struct visit *v = place_of(&visits, VISITS_BITS, &f);
	if (!v)
		return NO_VISIT;
	__u32 state = *(volatile __u32 *)&v->state;
	bool known = state & IN_USE && v->cookie == cookie && same(&v->flow, &f) && is_between(v, state, f6, inward);
	if (p->flags == SYN)
		return begin(skb, p, f6, v, &f, state, known) ? CLIENT : NO_VISIT;
	if (!known)
		return NO_VISIT;
	// NAT has reused its ports, or IPVS, which conntrack doesn't know of.
	if (inward && (state & (DONE | OUTWARD)) == (DONE | OUTWARD) && (p->flags & SYN || is_known(skb, p, f6, false))) {
		__sync_val_compare_and_swap(&v->state, state, 0);
		return NO_VISIT;
	}
	bool of_client = inward == !(state & OUTWARD);
	__u32 news = of_client ? ACKED : 0;
	if (has_rules && !of_client && p->has_data && state & CLIENT_DONE)
		news |= LATE;
	if (p->flags & (FIN | RST)) {
		news |= p->flags & RST ? DONE : of_client ? CLIENT_DONE : SERVER_DONE;
		v->until = p->now + ((state | news) & LATE && !(p->flags & RST) ? JIFFIES(CLOSED_MS) : hold);
	}
	// If the agent has just handed the visit over, conntrack has to see this.
	if (asks(&p->flow, p))
		news |= AWAITING;
	else if (state & AWAITING && !(__sync_fetch_and_and(&v->state, ~AWAITING) & IN_USE))
		return NO_VISIT;
	if (news & ~state && !(__sync_fetch_and_or(&v->state, news) & IN_USE))
		return NO_VISIT;
	return of_client ? CLIENT : SERVER;
}

// visiting4 and visiting6 are functions of their own, so that the verifier checks them only once. That of Linux 6.1
// would take a second otherwise.
__noinline int visiting4(struct __sk_buff *skb, const struct packet *p)
{
	return has_visits && p ? visiting(skb, p, NULL) : NO_VISIT;
}

__noinline int visiting6(struct __sk_buff *skb, const struct packet *p, const struct flow6 *f)
{
	return has_visits && p && f ? visiting(skb, p, f) : NO_VISIT;
}

// stays leaves a visit's packet to the rules, and returns false. Conntrack can't tell them that it is an answer.
static __always_inline bool stays(struct __sk_buff *skb, enum side sender)
{
	if (has_rules && sender == SERVER)
		skb->mark = ANSWER;
	return false;
}
