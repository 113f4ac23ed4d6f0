// Copies of the last data that took an outer connection. If that data is lost and its sender resets the connection, TCP
// doesn't repeat it, so the agent does.
#pragma once

#include "conn.h"

#define TAILS 128       // tails.go has the same
#define TAIL (16 << 10) // bytes that are kept; the same
#define CHUNK (4 << 10)

struct tail {
	__u64 span; // the first sequence number in data, and in the upper half the one after the last. One store sets both
	__u32 turn; // of the conn
	__u8 data[TAIL + CHUNK]; // by sequence number modulo TAIL. The rest is unused, and lets the verifier see that a chunk fits
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, TAILS);
	__type(key, __u32);
	__type(value, struct tail);
} plain_tails SEC(".maps");

// copy_chunk copies a packet's data up to the end of a chunk, and returns how much that is. 0: it has failed.
__noinline int copy_chunk(struct __sk_buff *skb, __u32 index, __u32 seq, __u32 left)
{
	struct tail *t = bpf_map_lookup_elem(&plain_tails, &index);
	__u32 room = CHUNK - seq % CHUNK;
	__u64 last = (left < room ? left : room) - 1;
	asm volatile("" : "+r"(last)); // else the compiler drops the mask, which the verifier needs
	__u64 size = (last & (CHUNK - 1)) + 1;
	return t && !bpf_skb_load_bytes(skb, skb->len - left, t->data + seq % TAIL, size) ? size : 0;
}

// keep_tail copies new data. It leaves out larger packets, so that a bulk transfer isn't copied.
static __always_inline void keep_tail(struct __sk_buff *skb, const struct conn *c, const struct segment *s, __u32 turn)
{
	__u32 index = c->tail - 1, next = s->seq + s->data, seq = s->seq;
	struct tail *t = s->data <= TAIL ? bpf_map_lookup_elem(&plain_tails, &index) : NULL;
	if (!t)
		return;
	__u64 span = *(volatile __u64 *)&t->span;
	__u32 from = t->turn == turn && span >> 32 == s->seq ? span : s->seq;
	*(volatile __u64 *)&t->span = 0;
	for (int i = 0; i <= TAIL / CHUNK && seq != next; i++)
		seq += copy_chunk(skb, index, seq, next - seq);
	if (seq != next)
		return;
	t->turn = turn;
	*(volatile __u64 *)&t->span = (__u64)next << 32 | (next - from > TAIL ? next - TAIL : from);
}
