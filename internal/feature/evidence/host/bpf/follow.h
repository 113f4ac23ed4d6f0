// Which packets the agent gets to see. A connection is followed from its first packet, or from its first trouble. NAT
// keeps TCP's numbers, so these lead from one tuple of a connection to its others.
#pragma once

#include "headers.h"

#define SECOND 1000000000ULL
#define FIRST_SIGHTINGS 160 // reported from the beginning of a connection
#define MORE_SIGHTINGS 48   // after a repeated packet, a drop, a FIN or a reset
#define PAUSE (SECOND / 7)  // after which the same data is a repetition: TCP waits for 0.2 s or more
#define SLOTS 4096

struct connection {
	__u64 began, credited, advanced[2];
	__u32 end[2]; // of the data in each direction
	__u32 first;  // sequence number
	__s32 credit; // sightings that are still reported
	__u32 notes, origin;
};

// side is one direction of a connection. The connection 0 is one that isn't followed.
struct side {
	__u32 connection, back;
};

// number is a packet that has just been seen.
struct number {
	__u64 at;
	__u32 seq, ack;
	struct side side;
	__u64 origin; // of its connection
};

#define MAP(name, kind, entries, k, v) \
	struct { \
		__uint(type, kind); \
		__uint(max_entries, entries); \
		__type(key, k); \
		__type(value, v); \
	} name SEC(".maps")

MAP(connections, BPF_MAP_TYPE_LRU_HASH, 4096, __u32, struct connection);
MAP(sides, BPF_MAP_TYPE_LRU_HASH, 16384, struct tuple, struct side);
MAP(numbers, BPF_MAP_TYPE_ARRAY, SLOTS, __u32, struct number);
MAP(rates, BPF_MAP_TYPE_ARRAY, SLOTS, __u32, __u64);
MAP(tags, BPF_MAP_TYPE_HASH, 64, __u32, __u8); // of the traces that run now

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 19);
} sightings SEC(".maps");

// The agent sets these.
__u8 ports[65536 / 8]; // a bit for each port that the node publishes
__u32 tapped;          // the programs at the devices run
__u32 eager;           // the limits of new connections are raised by this power of 2

// The agent reads these.
__u64 skipped_at; // when a connection was last left out
__u64 lost_at;    // when a sighting was last lost

__u64 new_rate, sighting_rate;

// room tells whether a rate allows one more event. *due is when the earlier events are paid for.
static __always_inline bool room(const __u64 *due, __u64 now, __u64 cost, __u64 burst)
{
	return *due < now + cost * burst;
}

static __always_inline void spend(__u64 *due, __u64 now, __u64 cost)
{
	*due = (*due > now ? *due : now) + cost;
}

static __always_inline __u32 slot(__u32 n)
{
	return n * 2654435761u >> 20;
}

// admit limits new connections for each client, each server and each pair, so that no flood hides the others. It is a
// global function, which the verifier checks only once.
__noinline int admit(__u32 client, __u32 server, __u64 now)
{
	__u32 keys[3] = {slot(client), slot(server), slot(client * 31 + server)};
	__u64 *of_client = bpf_map_lookup_elem(&rates, &keys[0]), *of_server = bpf_map_lookup_elem(&rates, &keys[1]);
	__u64 *of_pair = bpf_map_lookup_elem(&rates, &keys[2]);
	__u64 pair = SECOND / 2, end = SECOND / 20, all = SECOND / 60;
	if (!of_client || !of_server || !of_pair)
		return false;
	if (!room(of_pair, now, pair, 12) || !room(of_client, now, end, 64) || !room(of_server, now, end, 64) || !room(&new_rate, now, all, 256)) {
		if (now - skipped_at > PAUSE)
			skipped_at = now;
		return false;
	}
	spend(of_pair, now, pair >> eager);
	spend(of_client, now, end >> eager);
	spend(of_server, now, end >> eager);
	spend(&new_rate, now, all);
	return true;
}

static __always_inline __u32 digest(const __be32 a[4])
{
	return bpf_ntohl(a[1] ^ a[2] ^ a[3]);
}

static __always_inline bool is_published(__u16 port)
{
	__u32 byte = port / 8;
	barrier_var(byte); // keeps the remainder below: the verifier of Linux 6.1 loses a port's range when its bytes are swapped
	return ports[byte % sizeof(ports)] >> (port % 8) & 1;
}

// origin_of stands for the place of a sighting. A scanner gives all its packets the same numbers, but each one comes by
// the place where the others began.
static __always_inline __u32 origin_of(const struct sighting *s)
{
	return s->netns + s->kind * 65599 + *(__u32 *)s->device + s->peer[3];
}

// begin starts to follow the connection of a packet, if the limits allow it.
static __always_inline struct side begin(struct sighting *s)
{
	struct side side = {0, s->notes & BACK};
	__u32 src = digest(s->tuple.src), dst = digest(s->tuple.dst);
	__u32 server = (side.back ? src * 65599 + s->tuple.src_port : dst * 65599 + s->tuple.dst_port) + s->tuple.protocol;
	if (!(s->notes & TAGGED) && !admit(side.back ? dst : src, server, s->at))
		return side;
	struct connection c = {.began = s->at, .first = s->seq, .notes = s->notes & (TAGGED | BY_PROXY), .origin = origin_of(s)};
	c.credit = s->tuple.protocol == IPPROTO_TCP ? FIRST_SIGHTINGS : MORE_SIGHTINGS;
	side.connection = bpf_get_prandom_u32() | 1;
	bpf_map_update_elem(&connections, &side.connection, &c, BPF_ANY);
	return side;
}

// learn notes a tuple of a connection, in both directions.
static __always_inline void learn(const struct tuple *t, struct side side)
{
	struct tuple back = {.src_port = t->dst_port, .dst_port = t->src_port, .protocol = t->protocol};
	__builtin_memcpy(back.src, t->dst, 16);
	__builtin_memcpy(back.dst, t->src, 16);
	bpf_map_update_elem(&sides, t, &side, BPF_ANY);
	side.back ^= BACK;
	bpf_map_update_elem(&sides, &back, &side, BPF_ANY);
}

// repeats tells whether a packet has data that passed a while ago. A keepalive may repeat one byte.
static __always_inline bool repeats(struct connection *c, const struct sighting *s, __u32 back)
{
	if (s->length <= 1 || s->tuple.protocol != IPPROTO_TCP || s->kind == REJECTED)
		return false;
	__u32 end = s->seq + s->length;
	if (c->advanced[back & 1] && (__s32)(end - c->end[back & 1]) <= 0)
		return (__s64)(s->at - c->advanced[back & 1]) > (__s64)PAUSE;
	c->end[back & 1] = end;
	c->advanced[back & 1] = s->at;
	return false;
}

// is_another tells whether a packet only has the tuple of an earlier connection. Datagrams are followed anew every 5 s.
static __always_inline bool is_another(const struct connection *c, const struct sighting *s, __u32 back)
{
	if (s->tuple.protocol == IPPROTO_UDP)
		return !back && (__s64)(s->at - c->began) > (__s64)(5 * SECOND);
	return s->flags == SYN && s->seq != c->first;
}

// may_be_followed tells whether a packet has the tuple or the numbers of a followed connection.
static __always_inline bool may_be_followed(const struct sighting *s)
{
	__u32 key = slot(s->seq + s->ack);
	const struct number *n = bpf_map_lookup_elem(&numbers, &key);
	return (n && n->seq == s->seq && n->ack == s->ack) || bpf_map_lookup_elem(&sides, &s->tuple);
}

// follow reports a sighting if its connection is followed. With may_begin, it can be the connection's first one.
static __noinline int follow(struct sighting *s, bool may_begin)
{
	struct side side = {}, *known = bpf_map_lookup_elem(&sides, &s->tuple);
	struct connection *c = NULL;
	if (known) {
		side = *known;
		c = bpf_map_lookup_elem(&connections, &side.connection);
		if (!c || is_another(c, s, side.back)) {
			bpf_map_delete_elem(&connections, &side.connection);
			bpf_map_delete_elem(&sides, &s->tuple);
			c = NULL;
		} else if (s->kind == REPEATED && tapped) {
			return 0; // the devices show the packet
		}
	}
	__u32 key = slot(s->seq + s->ack);
	struct number *n = bpf_map_lookup_elem(&numbers, &key);
	if (!n)
		return 0;
	if (!c) {
		bool anew = may_begin && n->origin == origin_of(s);
		if (!anew && s->kind != REJECTED && n->seq == s->seq && n->ack == s->ack && s->at - n->at < PAUSE) {
			side = n->side;
		} else if (may_begin) {
			side = begin(s);
			*n = (struct number){s->at, s->seq, s->ack, side, origin_of(s)};
		} else {
			return 0;
		}
		c = bpf_map_lookup_elem(&connections, &side.connection);
		if (!c)
			return 0;
		learn(&s->tuple, side);
	}
	s->connection = side.connection;
	s->notes = (s->notes & ~BACK) | side.back | c->notes;
	if (repeats(c, s, side.back))
		s->notes |= AGAIN;
	// New credit has a rate too, so that no connection can take all sightings.
	bool trouble = s->notes & AGAIN || s->flags & (SYN | FIN | RST) || (s->kind >= DROPPED && s->flags);
	// The proxy keeps its connections, so only their later requests show that a way works again.
	bool request = c->notes & BY_PROXY && c->credit <= 0 && s->length > 1 && !side.back && s->at > c->credited + SECOND &&
		       admit(0, digest(s->tuple.dst) + s->tuple.dst_port, s->at);
	if ((trouble || request) && c->credit < MORE_SIGHTINGS / 2 && room(&c->credited, s->at, SECOND / 4, 8)) {
		spend(&c->credited, s->at, SECOND / 4);
		c->credit = MORE_SIGHTINGS;
	}
	if (c->credit <= 0)
		return 0;
	c->credit--;
	if (c->credit == 0)
		s->notes |= LAST;
	if (s->seq || s->ack) // an ICMP error has no numbers
		*n = (struct number){s->at, s->seq, s->ack, side, c->origin};
	if (!(s->notes & TAGGED) && !room(&sighting_rate, s->at, SECOND / 10000, 10000)) {
		lost_at = s->at;
		return 0;
	}
	spend(&sighting_rate, s->at, SECOND / 10000);
	if (bpf_ringbuf_output(&sightings, s, sizeof(*s), 0))
		lost_at = s->at;
	return 0;
}
