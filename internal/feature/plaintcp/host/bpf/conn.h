// Outer connections, and what the programs know of them.
#pragma once

#include "segment.h"

const volatile __u32 to_host; // index of the hub's device that leads to the host
const volatile __u32 mark_returned, mark_arrived, mark_alive, mark_merged, to_merge; // see package reserved

#define CONNS 1024 // plaintcp.MaxConns
#define MS 1000000ull
#define PACKET_OTHERHOST 3
#define LOOPBACK 1 // its index

#define USUAL_TTL 63            // of a task's packet that its node has routed
#define OUTER_TTL 64
#define KEEPALIVE_WINDOW 0xfffd // keepalive.go has the same
#define NEAR (1 << 28)          // more bytes than a connection has on their way
#define RELATED (1 << 30)       // more than it sends while its outer connection opens
#define SILENCE (600 * MS)      // three keepalives
#define TIMEOUT (150 * MS)      // less than TCP's shortest retransmission timeout
#define TUNNEL_EVERY (500 * MS)
#define LONGEST_TRIP (500 * MS) // data that is unacknowledged for so long counts as lost; resets.go has the same

// What a keepalive says: plaintcp.Stage.
enum stage { UNHEARD, CALLING, CONFIRMED, LEAVING };

// Why a connection's packets stay in the tunnel for good: plaintcp.End.
enum end { OPEN, FINISHED, LEFT, RESET, TIMED_OUT };

// What an outer connection does for its inner one. carrier.go has the first.
enum use {
	CARRIES,
	OFFERED, // nothing, because this side has offered it to another
	WAITS,   // nothing, until the other side has shown that it knows of this one
};

// key is an inner connection as it leaves a network for a node, or an outer one as it arrives.
struct key {
	struct flow6 flow;
	__u32 link; // of the network; 0: an outer connection
	__u32 node;
};

// reset is an inner connection's reset that waits for the data before it.
struct reset {
	__u32 count; // changes with the rest; 0: there was none
	__u32 seq, ack, hash;
	__u16 window;
	__u8 flags, ttl, tos;
};

// conn pairs an inner and an outer connection. Its sequence numbers are the inner ones. CPUs may overwrite each
// other's changes, which only sends a packet by the other way.
struct conn {
	// turn grows by 2 with each offer of the outer connection, and is odd while the inner one changes. It comes first,
	// so that the agent reads it before the rest.
	__u32 turn;
	__u32 offers; // the turn of the last one

	// The agent sets these. An offer changes inner and the shifts.
	struct flow6 inner; // as it arrives
	struct flow6 outer; // as it leaves
	__u32 macs[3];      // of arriving inner frames
	__u32 link, node, card;
	__u32 shift, peer_shift; // outer minus inner sequence numbers, of this side and of the other
	__u32 size;              // see segment
	__u32 secret;            // of keepalives
	__u32 reuses;            // both nodes know offers
	__u32 tail;              // the number of its tail plus 1; 0: it has none
	__u32 leads;             // this node's offer wins if two cross

	__u32 use;
	__u32 sent, acked;     // this side's highest sequence number and acknowledgement, by either way
	__u32 got, peer_acked; // the other side's, by the outer connection
	__u32 stage;           // the other side's highest
	__u32 end;
	__u32 done;    // this side has sent its FIN or a reset
	__u32 strayed; // counts packets with new data that took the tunnel
	__u32 carried, arrived; // the end of this side's data in the outer connection, and of all that is known to have arrived
	struct reset held;
	__u64 heard_at, data_at, tunnel_at, carried_at, used_at, offered_at;
	__u64 bytes_out, bytes_in, resent;
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 2 * CONNS);
	__type(key, struct key);
	__type(value, __u32);
} plain_numbers SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, CONNS);
	__type(key, __u32);
	__type(value, struct conn);
} plain_conns SEC(".maps");

// plain_stopped is set for the conns whose packets the agent leaves to the tunnel.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, CONNS);
	__type(key, __u32);
	__type(value, __u32);
} plain_stopped SEC(".maps");

// tally is what an inner connection has lately sent through the tunnel.
struct tally {
	__u64 since, bytes, asked_at;
	__u64 offered_at, tried; // tried: the bytes at the last search for an outer connection
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4 * CONNS);
	__type(key, struct key);
	__type(value, struct tally);
} plain_tallies SEC(".maps");

// event tells the agent that a conn has another stage, an end or a reset to send, or that an inner connection is busy.
struct event {
	__u32 number; // of the conn; CONNS: the rest is set
	struct key key;
	__u32 seq, ack, size;
	__u32 again; // the agent was told before
};

const struct event *unused_event __attribute__((unused)); // makes bpf2go write the type

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 17);
} plain_events SEC(".maps");

static __always_inline bool after(__u32 a, __u32 b)
{
	return (__s32)(a - b) > 0;
}

static __always_inline bool within(__u32 a, __u32 b, __u32 distance)
{
	return a - b + distance < 2 * distance;
}

// since is 0 if another CPU has noted a later time.
static __always_inline __u64 since(__u64 now, __u64 then)
{
	return now > then ? now - then : 0;
}

__noinline int tell(__u32 number)
{
	struct event e = {number};
	return bpf_ringbuf_output(&plain_events, &e, sizeof(e), 0);
}

static __always_inline void end(struct conn *c, __u32 number, enum end why)
{
	if (c->end)
		return;
	c->end = why;
	tell(number);
}

// has_arrived notes that the other side has this side's data up to a sequence number.
static __always_inline void has_arrived(struct conn *c, __u32 number, __u32 seq)
{
	if (!after(seq, c->arrived) || !within(seq, c->sent, NEAR))
		return;
	c->arrived = seq;
	if (c->held.count && !after(c->carried, seq))
		tell(number);
}

static __always_inline bool is_underway(const struct conn *c, __u64 now)
{
	return after(c->carried, c->arrived) && since(now, c->carried_at) < LONGEST_TRIP;
}

// turn_of reads a conn's turn after all earlier reads, and before all later ones. If two such reads give the same even
// number, all that was read in between is of one inner connection.
static __always_inline __u32 turn_of(struct conn *c)
{
	return __sync_fetch_and_add(&c->turn, 0);
}

// tag_of is what a packet's urgent pointer has of a turn. keepalive.go has the same.
static __always_inline __u8 tag_of(__u32 turn)
{
	return turn >> 1 & ECN_BITS;
}

static __always_inline bool is_stopped(__u32 number)
{
	const __u32 *stopped = bpf_map_lookup_elem(&plain_stopped, &number);
	return !stopped || *stopped;
}

// is_for tells whether a conn still has the inner connection that leaves as a flow.
static __always_inline bool is_for(const struct conn *c, const struct flow6 *f)
{
	return c->inner.sport == f->dport && c->inner.dport == f->sport && same_addr(&c->inner.src, &f->dst) && same_addr(&c->inner.dst, &f->src);
}

static __always_inline __u64 pair_of(const struct key *key)
{
	return (__u64)key->link << 32 | key->node;
}

// deliver gives a packet to a conn's network.
static __always_inline int deliver(struct __sk_buff *skb, const struct conn *c, __u32 mark)
{
	bpf_skb_change_type(skb, PACKET_OTHERHOST);
	skb->mark = mark;
	return bpf_redirect_peer(c->link, 0);
}
