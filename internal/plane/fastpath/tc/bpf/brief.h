// Following short TCP connections in conntrack's place. See "Short connections" in doc.go.
#pragma once

#include "awaited.h"
#include "conntrack.h"

const volatile __u32 calm; // a network with more new connections in a hold is busy

#define BRIEF_MS 1000    // an open connection that is older goes back to conntrack
#define REPEATS_MS 30000 // a closed connection that repeats a lost packet; as conntrack's LAST_ACK
#define OPENING_MS 60000 // as conntrack's SYN_RECV
#define FIN_KEPT_MS 120000

#define FINS_BITS 14

// fins tells which side has closed a connection. A place is 0, or has the connection's hash (31
// bits), the direction of its first FIN (1 bit), and the jiffies of then (32 bits).
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << FINS_BITS);
	__type(key, __u32);
	__type(value, __u64);
} fins SEC(".maps");

// The network's new connections. CPUs may miss each other's counts.
static __u64 counting_until;
static __u32 opened;
static bool was_busy; // in the last hold

// busy counts a new connection, and tells whether there are many.
static __always_inline bool busy(__u64 now)
{
	if (now >= counting_until) {
		was_busy = opened > calm && now < counting_until + hold;
		counting_until = now + hold;
		opened = 0;
	}
	if (opened <= calm)
		opened++;
	// The first of each hold stays with conntrack, so that 'shoal flows' remembers it for two minutes.
	return opened > calm || (was_busy && opened > 1);
}

// after_syn_ack tells whether the server's SYN is the last packet that conntrack has seen.
static __always_inline bool after_syn_ack(const struct nf_conn *ct)
{
	return open_ms && ct->proto.tcp.state == TCP_CONNTRACK_SYN_RECV && ct->proto.tcp.last_index == TCP_SYNACK_SET;
}

// make_way ends the entry of a connection that the programs have seen close. Conntrack would take a
// SYN from the same port for a part of it, and send that to the old replica.
static __always_inline void make_way(struct nf_conn *ct, const struct tracked *c)
{
	if (c->assured && c->left <= JIFFIES(REPEATS_MS) && (after_syn_ack(ct) || is_open(ct)))
		bpf_ct_change_timeout(ct, 0);
}

// closing notes a FIN. Both sides may send theirs at once, so the first sets the entry's time before
// the second can find it.
static __always_inline bool closing(struct nf_conn *ct, __u64 *fin, __u32 id, bool reply, bool may_be_first, __u32 now)
{
	__u64 was = *(volatile __u64 *)fin;
	if (was >> 33 != id) {
		if (!may_be_first || (was && now - (__u32)was < JIFFIES(FIN_KEPT_MS)))
			return false;
		bpf_ct_change_timeout(ct, half_closed_ms);
		__u64 is = __sync_val_compare_and_swap(fin, was, (__u64)(id << 1 | reply) << 32 | now);
		if (is >> 33 != id)
			return is == was;
		was = is;
	}
	if ((was >> 32 & 1) != reply) {
		bpf_ct_change_timeout(ct, CLOSED_MS);
		*fin = 0;
	}
	return true;
}

// follow does conntrack's work for a packet of a connection that is after_syn_ack. If it returns
// false, conntrack gets the packet and with it the connection. The entry's time tells how far the
// connection is.
static __always_inline bool follow(struct nf_conn *ct, const struct tracked *c, const struct packet *p)
{
	struct flow original = c->reply ? reversed(&c->to) : p->flow;
	__u32 id = hash_of(&original) >> 1 | 1;
	__u64 *fin = place_of(&fins, FINS_BITS, &original);
	if (!fin)
		return false;
	if (!c->assured) {
		if (c->reply || p->flags != ACK || !busy(p->now))
			return false;
		if (*fin >> 33 == id)
			*fin = 0; // of an earlier connection from this port
		return !bpf_ct_change_timeout(ct, open_ms) && !bpf_ct_change_status(ct, ct->status | IPS_ASSURED);
	}

	if (c->left <= JIFFIES(REPEATS_MS)) {
		if (p->flags & FIN || p->has_data)
			bpf_ct_change_timeout(ct, REPEATS_MS);
		return true;
	}
	// Conntrack has given the entry of a connection that never closed to a new one.
	if (c->left <= JIFFIES(OPENING_MS))
		return false;
	bool open = c->left > JIFFIES(half_closed_ms) || (c->left <= JIFFIES(AWAITED_MS) && *fin >> 33 != id);
	// Only a packet of the client lets conntrack complete the handshake.
	if (open && c->left < JIFFIES(open_ms - BRIEF_MS)) {
		if (!c->reply || p->flags & (FIN | RST))
			return false;
		if (asks(&c->to, p))
			return await(ct, c, p);
		return c->left > JIFFIES(AWAITED_MS) || !bpf_ct_change_timeout(ct, open_ms - 2 * BRIEF_MS);
	}
	if (p->flags & RST) {
		if (*fin >> 33 == id)
			*fin = 0;
		return !bpf_ct_change_timeout(ct, CLOSED_MS);
	}
	bool young = open || c->left >= JIFFIES(half_closed_ms - BRIEF_MS);
	bool repeated = *fin >> 32 == (id << 1 | c->reply);
	if (p->flags & FIN && !repeated)
		return closing(ct, fin, id, c->reply, young, p->now);
	if (young)
		return true;
	return asks(&c->to, p) ? await(ct, c, p) : !bpf_ct_change_timeout(ct, half_closed_ms);
}
