// Forgetting TCP connections whose peer has vanished. See "Connection tracking" in doc.go.
#pragma once

#include "conntrack.h"
#include "recent.h"

#define AWAITED_MS 300000 // as conntrack's UNACK and RETRANS
#define STALLS_BITS 14

// stalls has the flows whose receiver has closed its window: the flow's hash (32 bits), and the
// sequence number of its probes (32 bits). Flows that share a place displace each other.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << STALLS_BITS);
	__type(key, __u32);
	__type(value, __u64);
} stalls SEC(".maps");

// stall notes if a packet closes the window of the other direction.
static __always_inline void stall(const struct packet *p)
{
	if (!p->stalls)
		return;
	struct flow probes = reversed(&p->flow);
	__u64 *at = place_of(&stalls, STALLS_BITS, &probes);
	if (at)
		*at = (__u64)hash_of(&probes) << 32 | (bpf_ntohl(p->ack) - 1);
}

// asks tells whether a peer that is alive answers a packet: it has data or a FIN, or probes a closed window.
// f is the packet's flow after translation.
static __always_inline bool asks(const struct flow *f, const struct packet *p)
{
	if (p->has_data || p->flags & FIN)
		return true;
	const __u64 *at = place_of(&stalls, STALLS_BITS, f);
	return at && *at == ((__u64)hash_of(f) << 32 | bpf_ntohl(p->seq));
}

// await shortens an entry's time. Only a packet that asks may do that, and its answer must not be recalled.
static __always_inline bool await(struct nf_conn *ct, const struct tracked *c, const struct packet *p)
{
	if (bpf_ct_change_timeout(ct, AWAITED_MS))
		return false;
	stir_both(&p->flow, &c->to, p->now);
	return true;
}

// just_set tells whether an entry got a time within the last hold.
static __always_inline bool just_set(const struct tracked *c, __u32 ms)
{
	return (__u32)(JIFFIES(ms) - c->left) < hold;
}

// established tells whether conntrack can do without a packet, and sets the entry's time in its place.
static __always_inline bool established(struct nf_conn *ct, const struct tracked *c, const struct packet *p)
{
	if (p->proto != IPPROTO_TCP)
		return c->left >= (__s32)(c->assured ? udp_left : young_left);
	if (!c->assured)
		return false;
	// Conntrack has missed packets, so it would doubt a reset and keep the entry for hours. If the
	// connection goes on, conntrack gets its next packet and renews the entry.
	if ((p->flags & ~ACK) == RST)
		return is_open(ct) && !bpf_ct_change_timeout(ct, CLOSED_MS);
	if (p->flags != ACK || c->left <= JIFFIES(CLOSED_MS))
		return false;
	if (!is_open(ct)) // conntrack gets the answer
		return is_half_closed(ct) && asks(&c->to, p) && await(ct, c, p);
	// A retransmission comes after a silence.
	if (!just_set(c, open_ms) && !just_set(c, AWAITED_MS) && asks(&c->to, p))
		return await(ct, c, p);
	return c->left == JIFFIES(open_ms) || !bpf_ct_change_timeout(ct, open_ms);
}
