// Reading and changing the headers of TCP and UDP over IPv6.
#pragma once

#include "packet.h"

struct addr6 {
	__be32 word[4];
};

// headers6 are those of a packet without extension headers (RFC 8200).
struct headers6 {
	struct ethhdr eth;
	__be16 class, label; // the first also has the version
	__be16 length;
	__u8 proto, hops;
	struct addr6 src, dst;
	union {
		struct tcphdr tcp;
		struct udphdr udp;
	};
} __attribute__((packed, aligned(2)));

#define AT6(field) offsetof(struct headers6, field)
#define UDP_HEADERS6 (AT6(udp) + sizeof(struct udphdr))

// flow6 has the layout of a packet's addresses and ports, and of bpf_sock_tuple.ipv6.
struct flow6 {
	struct addr6 src, dst;
	__be16 sport, dport;
};

static __always_inline bool is_ipv6(const struct headers6 *h)
{
	return h->eth.h_proto == bpf_htons(ETH_P_IPV6) && bpf_ntohs(h->class) >> 12 == 6;
}

// split_size6 is split_size for IPv6.
static __always_inline __u32 split_size6(struct __sk_buff *skb, const struct headers6 *h, __u32 transport_header)
{
	__u32 segment = skb->gso_size;
	return AT6(tcp) - ETH_HLEN + (segment ? transport_header + segment : bpf_ntohs(h->length));
}

static __always_inline bool same_addr(const struct addr6 *a, const struct addr6 *b)
{
	return a->word[3] == b->word[3] && a->word[2] == b->word[2] && a->word[1] == b->word[1] && a->word[0] == b->word[0];
}

static __always_inline struct flow6 reversed6(const struct flow6 *f)
{
	return (struct flow6){f->dst, f->src, f->dport, f->sport};
}

static __always_inline __u32 digest(const struct addr6 *a)
{
	return ((a->word[0] * 31 + a->word[1]) * 31 + a->word[2]) * 31 + bpf_ntohl(a->word[3]);
}

// digested stands for a flow where only its hash counts. It must not decide on a packet's way.
static __always_inline struct flow digested(const struct flow6 *f)
{
	return (struct flow){digest(&f->src), digest(&f->dst), f->sport, f->dport};
}

// rewrite6 changes a packet's addresses and ports, and counts a hop. h is invalid afterwards. IPv6 has no
// checksum of its own that would balance a change, so the kernel has to update its sum of the whole packet.
static __always_inline void rewrite6(struct __sk_buff *skb, struct headers6 *h, const struct flow6 *f, const struct flow6 *to)
{
	__u8 proto = h->proto, proto_hops[] = {proto, h->hops - 1};
	h->udp.source = to->sport;
	h->udp.dest = to->dport;
	bpf_skb_store_bytes(skb, AT6(proto), proto_hops, sizeof(proto_hops), BPF_F_RECOMPUTE_CSUM);
	__u32 sum = proto == IPPROTO_TCP ? AT6(tcp.check) : AT6(udp.check);
	__u64 flags = proto == IPPROTO_TCP ? 0 : BPF_F_MARK_MANGLED_0;
	if (!same_addr(&f->src, &to->src) || !same_addr(&f->dst, &to->dst)) {
		const int both = 2 * sizeof(struct addr6);
		bpf_skb_store_bytes(skb, AT6(src), to, both, BPF_F_RECOMPUTE_CSUM);
		bpf_l4_csum_replace(skb, sum, (__u16)~checksum(f, both), (__u16)~checksum(to, both), flags | BPF_F_PSEUDO_HDR | 2);
	}
	if (f->sport != to->sport || f->dport != to->dport)
		bpf_l4_csum_replace(skb, sum, (__u32)f->sport << 16 | f->dport, (__u32)to->sport << 16 | to->dport, flags | 4);
}
