// What tasks' devices do for balancing in sockets. See "Sockets" in doc.go.
#pragma once

#include "conntrack.h"
#include "routes.h"
#include "servers.h"

const volatile bool in_sockets; // the node balances in sockets
const volatile bool has_nat;    // the kernel has bpf_ct_set_nat_info

#define SYN_SENT_MS 120000 // as conntrack's
#define RETRIES_BITS 8

// reset turns a packet into the reset that answers it (RFC 9293, section 3.10.7.1).
static __always_inline int reset(struct __sk_buff *skb)
{
	if (bpf_skb_change_tail(skb, sizeof(struct headers), 0))
		return TC_ACT_SHOT; // the client sends again
	struct headers *h = first(skb, sizeof(*h));
	if (!h)
		return TC_ACT_SHOT;
	__u16 *macs = (__u16 *)h;
#pragma unroll
	for (int i = 0; i < ETH_ALEN / 2; i++) {
		__u16 to = macs[i];
		macs[i] = macs[i + ETH_ALEN / 2];
		macs[i + ETH_ALEN / 2] = to;
	}
	struct {
		__be32 src, dst;
		__be16 proto, len;
		struct tcphdr tcp;
	} sum = {h->ip.daddr, h->ip.saddr, bpf_htons(IPPROTO_TCP), bpf_htons(sizeof(h->tcp)),
		 {.source = h->tcp.dest, .dest = h->tcp.source, .seq = h->tcp.ack_seq, .doff = sizeof(h->tcp) / 4, .rst = 1}};
	sum.tcp.check = checksum(&sum, sizeof(sum));
	copy_words(&h->tcp, &sum.tcp, sizeof(sum.tcp));
	h->ip.saddr = sum.src;
	h->ip.daddr = sum.dst;
	h->ip.tot_len = bpf_htons(sizeof(*h) - ETH_HLEN);
	h->ip.check = 0;
	h->ip.check = ip_checksum(&h->ip);
	return bpf_redirect_peer(skb->ifindex, 0);
}

// divert gives a connection a new entry, which translates its destination and its client's port.
static __always_inline void divert(struct __sk_buff *skb, const struct flow *f, __be32 to, __be16 sport)
{
	struct tracked c;
	if (!has_nat)
		return;
	expire(skb, f);
	if (is_tracked(skb, f, &c))
		return;
	struct bpf_sock_tuple t = {.ipv4 = {f->src, f->dst, f->sport, f->dport}};
	struct bpf_ct_opts___shoal opts = {.netns_id = -1, .l4proto = IPPROTO_TCP};
	struct nf_conn___init *new = bpf_skb_ct_alloc(skb, &t, sizeof(t.ipv4), &opts, sizeof(opts));
	if (!new)
		return;
	__be32 addr[4] = {to};
	bpf_ct_set_timeout(new, SYN_SENT_MS);
	bpf_ct_set_nat_info(new, (union nf_inet_addr *)addr, bpf_ntohs(f->dport), NF_NAT_MANIP_DST);
	addr[0] = f->src;
	bpf_ct_set_nat_info(new, (union nf_inet_addr *)addr, bpf_ntohs(sport), NF_NAT_MANIP_SRC);
	struct nf_conn *ct = bpf_ct_insert_entry(new);
	if (ct)
		bpf_ct_release(ct);
}

// A retry is a SYN that a client is about to repeat.
struct retry {
	__u64 cookie, until;
	struct flow flow;
	__be32 replica;
	__be16 sport; // as the replica sees it
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << RETRIES_BITS);
	__type(key, __u32);
	__type(value, struct retry);
} retries SEC(".maps");

// keep_replica sends a repeated SYN where the rules sent the first. When they take over from the
// sockets, a replica can still have a closed connection with the same ports. It answers with an ACK.
// The client then resets that connection and tries again at once, but only once.
static __always_inline bool keep_replica(struct __sk_buff *skb, const struct flow *f, bool syn)
{
	struct retry *r = place_of(&retries, RETRIES_BITS, f);
	__u64 now = bpf_jiffies64();
	struct tracked c;
	if (!r)
		return false;
	if (!syn) {
		if (is_tracked(skb, f, &c) && c.opening && !c.reply && !same(&c.to, f) && c.to.src == f->src)
			*r = (struct retry){cookie, now + hold, *f, c.to.dst, c.to.sport};
		return false;
	}
	if (now >= r->until || r->cookie != cookie || !same(&r->flow, f))
		return false;
	r->until = 0;
	divert(skb, f, r->replica, r->sport);
	return true;
}

// rescue does for a task's TCP packet what the rules do after a replica was removed: a connection is
// reset, and one that is still opening goes to another replica. A missing route alone is no reason,
// because the agent restores routes. TC_ACT_UNSPEC leaves the packet to the rules.
__noinline int rescue(struct __sk_buff *skb)
{
	const struct headers *h = first(skb, sizeof(*h));
	if (!h || !is_tcp(h))
		return TC_ACT_UNSPEC;
	struct flow f = flow_of(h);
	bool syn = h->tcp.syn, rst = h->tcp.rst, ack = h->tcp.ack;
	const struct hop *back = route_to(skb, f.src, 0);
	if (!back || back->dev != skb->ifindex) // another task's address
		return TC_ACT_UNSPEC;
	if (((syn || rst) && !ack && keep_replica(skb, &f, syn)) || rst)
		return TC_ACT_UNSPEC;
	struct bpf_sock *sk = skb->sk;
	struct call *call = sk ? bpf_sk_storage_get(&calls, sk, NULL, 0) : NULL;
	if (!call || f.dst != call->replica)
		return TC_ACT_UNSPEC;
	struct server_key server = call->server;
	struct tracked c;
	__be32 replica = call->diverted && is_tracked(skb, &f, &c) ? c.to.dst : f.dst;
	if (route_to(skb, replica, 0) || serves(&server, replica))
		return TC_ACT_UNSPEC;
	if (!syn) {
		expire(skb, &f);
		return reset(skb);
	}
	call->diverted = true;
	divert(skb, &f, pick(&server) ?: server.vip, f.sport);
	return TC_ACT_UNSPEC;
}
