// What the host bypass reads of the packets that it carries, over IPv4 and IPv6.
#pragma once

#include "packet6.h"

struct cargo {
	__u32 size;    // see split_size
	__u32 headers; // their length in a TCP packet, with Ethernet's
	__u8 proto;
	__u8 flags; // of TCP
	__u8 ecn;
	__u8 priority; // that routing gives it
	bool ipv6;
};

#define ECN_CE 3 // RFC 3168; also the mask of the field
#define ECN_ECT0 2

// read_transport completes read_cargo. The Ethernet header is at offset at, and TCP or UDP so many bytes after it.
static __always_inline bool read_transport(struct __sk_buff *skb, const __u32 at, const __u32 after, struct cargo *c)
{
	if (c->proto == IPPROTO_UDP) {
		// The bypass adds no outer checksum, so a datagram needs its own.
		void *data = first(skb, at + after + sizeof(struct udphdr));
		return data && !skb->gso_size && ((struct udphdr *)(data + at + after))->check;
	}
	void *data = first(skb, at + after + sizeof(struct tcphdr));
	if (!data || c->proto != IPPROTO_TCP)
		return false;
	const struct tcphdr *tcp = data + at + after;
	c->flags = tcp_flags(tcp);
	c->headers = after + tcp->doff * 4;
	if (skb->gso_size)
		c->size = c->headers - ETH_HLEN + skb->gso_size;
	return true;
}

// read_cargo reports whether the bypass can carry the Ethernet frame at an offset.
static __always_inline bool read_cargo(struct __sk_buff *skb, const __u32 at, struct cargo *c)
{
	void *data = first(skb, at + UDP_HEADERS);
	if (!data)
		return false;
	const struct headers *h = data + at;
	if (h->eth.h_proto == bpf_htons(ETH_P_IP)) {
		*c = (struct cargo){bpf_ntohs(h->ip.tot_len), .proto = h->ip.protocol, .ecn = h->ip.tos & ECN_CE, .priority = priority_of(h)};
		return PLAIN(h->ip) && read_transport(skb, at, AT(tcp), c);
	}
	const struct headers6 *h6 = data + at;
	*c = (struct cargo){split_size6(skb, h6, 0), .proto = h6->proto, .ecn = bpf_ntohs(h6->class) >> 4 & ECN_CE, .ipv6 = true};
	return is_ipv6(h6) && read_transport(skb, at, AT6(tcp), c);
}
