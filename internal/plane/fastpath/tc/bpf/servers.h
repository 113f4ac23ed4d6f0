// Virtual IPs that are balanced in the socket. The programs of socket.c and fast.c share these maps.
#pragma once

#include <linux/bpf.h>
#include <stdbool.h>
#include <bpf/bpf_helpers.h>

#define MAX_SLOTS 224     // fastpath.MaxSlots; so that a server takes one kilobyte
#define MAX_SERVERS 16384 // fastpath.MaxServers

struct server_key {
	__u32 vni;
	__be32 vip;
};

struct server {
	struct server_key key;
	__u32 turn;
	__u16 takers; // slots that get new connections: a replica has as many as its weight
	__u16 used;   // slots after the takers have the replicas that drain
	__u32 random;
	__be32 slots[MAX_SLOTS];
};

// The agent replaces a server in one step.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, MAX_SERVERS);
	__type(key, struct server_key);
	__type(value, struct server);
} servers SEC(".maps");

// call is what a socket was asked to connect to, and the replica that it got instead.
struct call {
	struct server_key server;
	__be32 replica;
	bool diverted; // to another replica, by conntrack
};

struct {
	__uint(type, BPF_MAP_TYPE_SK_STORAGE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, int);
	__type(value, struct call);
} calls SEC(".maps");

// pick returns the replica for a virtual IP's next connection, or 0 if there is none.
static __always_inline __be32 pick(const struct server_key *key)
{
	struct server *s = bpf_map_lookup_elem(&servers, key);
	__u32 takers = s ? s->takers : 0;
	if (!takers)
		return 0;
	__u64 slot = (s->random ? bpf_get_prandom_u32() : __sync_fetch_and_add(&s->turn, 1)) % takers;
	asm volatile("" : "+r"(slot)); // the verifier needs the next check, and the compiler may know better
	if (slot >= MAX_SLOTS)
		return 0;
	__be32 replica = *(volatile __be32 *)&s->slots[slot];
	// The kernel may give a replaced server's memory to another one at once.
	const volatile struct server_key *is = &s->key;
	return is->vni == key->vni && is->vip == key->vip ? replica : 0;
}

// serves tells whether a replica takes or keeps connections of a virtual IP.
static __always_inline bool serves(const struct server_key *key, __be32 replica)
{
	const struct server *s = bpf_map_lookup_elem(&servers, key);
	if (!s)
		return false;
#pragma nounroll
	for (__u32 i = 0; i < MAX_SLOTS && i < s->used; i++)
		if (s->slots[i] == replica)
			return true;
	return false;
}
