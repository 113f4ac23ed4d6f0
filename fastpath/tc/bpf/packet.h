// Reading and changing the headers of TCP and UDP over IPv4.
#pragma once

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/pkt_cls.h>
#include <linux/tcp.h>
#include <linux/udp.h>
#include <stdbool.h>
#include <stddef.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

const volatile __u32 hold; // jiffies that an answer of the kernel is kept for

struct headers {
	struct ethhdr eth;
	struct iphdr ip;
	union {
		struct tcphdr tcp;
		struct udphdr udp;
	};
} __attribute__((packed, aligned(2)));

struct flow {
	__be32 src, dst;
	__be16 sport, dport;
};

#define AT(field) offsetof(struct headers, field)

// first returns a packet's beginning, or NULL if fewer than size bytes of it are in one piece.
static __always_inline void *first(struct __sk_buff *skb, __u32 size)
{
	// In assembly, because the verifier rejects some of the ways in which compilers read these.
	void *data, *end;
	asm volatile("%0 = *(u32 *)(%2 + %3); %1 = *(u32 *)(%2 + %4)"
		     : "=&r"(data), "=r"(end)
		     : "r"(skb), "i"(offsetof(struct __sk_buff, data)), "i"(offsetof(struct __sk_buff, data_end))
		     : "memory");
	return data + size > end ? NULL : data;
}

// PLAIN tells whether an IPv4 header has no options and is no fragment's.
#define PLAIN(ip) ((ip).version == 4 && (ip).ihl == 5 && !((ip).frag_off & bpf_htons(0x3fff)))

// wire_size is the size of the IP packet, or of the packets that it will be split into.
static __always_inline __u32 wire_size(struct __sk_buff *skb, const struct headers *h)
{
	__u32 segment = skb->gso_size;
	if (!segment)
		return bpf_ntohs(h->ip.tot_len);
	return sizeof(h->ip) + (h->ip.protocol == IPPROTO_TCP ? h->tcp.doff * 4 : sizeof(h->udp)) + segment;
}

// ip_checksum is that of RFC 1071 over a header without options: 0 if the header has it.
static __always_inline __u16 ip_checksum(const void *ip)
{
	const __u16 *words = ip;
	__u32 sum = 0;
#pragma unroll
	for (int i = 0; i < sizeof(struct iphdr) / 2; i++)
		sum += words[i];
	sum = (sum & 0xffff) + (sum >> 16);
	return ~(sum + (sum >> 16));
}

// rewrite changes a packet's addresses and ports.
static __always_inline void rewrite(struct __sk_buff *skb, __u8 proto, const struct flow *f, const struct flow *to)
{
	// A UDP checksum of 0 means none, and must stay so.
	__u32 sum = proto == IPPROTO_TCP ? AT(tcp.check) : AT(udp.check);
	__u64 flags = proto == IPPROTO_TCP ? 0 : BPF_F_MARK_MANGLED_0;
	if (f->src != to->src) {
		bpf_l4_csum_replace(skb, sum, f->src, to->src, flags | BPF_F_PSEUDO_HDR | 4);
		bpf_l3_csum_replace(skb, AT(ip.check), f->src, to->src, 4);
		bpf_skb_store_bytes(skb, AT(ip.saddr), &to->src, 4, 0);
	}
	if (f->dst != to->dst) {
		bpf_l4_csum_replace(skb, sum, f->dst, to->dst, flags | BPF_F_PSEUDO_HDR | 4);
		bpf_l3_csum_replace(skb, AT(ip.check), f->dst, to->dst, 4);
		bpf_skb_store_bytes(skb, AT(ip.daddr), &to->dst, 4, 0);
	}
	if (f->sport != to->sport) {
		bpf_l4_csum_replace(skb, sum, f->sport, to->sport, flags | 2);
		bpf_skb_store_bytes(skb, AT(tcp.source), &to->sport, 2, 0);
	}
	if (f->dport != to->dport) {
		bpf_l4_csum_replace(skb, sum, f->dport, to->dport, flags | 2);
		bpf_skb_store_bytes(skb, AT(tcp.dest), &to->dport, 2, 0);
	}
}

static __always_inline int same(const struct flow *a, const struct flow *b)
{
	return a->src == b->src && a->dst == b->dst && a->sport == b->sport && a->dport == b->dport;
}
