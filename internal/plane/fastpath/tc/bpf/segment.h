// Reading a TCP packet of either IP version, and giving it other addresses and numbers.
#pragma once

#include "packet6.h"

#define URG 0x20
#define ECN_BITS 3
#define DONT_FRAGMENT bpf_htons(0x4000)
#define TIMESTAMPS bpf_htonl(0x0101080a) // NOP, NOP, and the option's kind and length, as Linux sends them

// segment is a TCP packet, which the kernel may still split. Addresses of IPv4 are mapped into IPv6.
struct segment {
	struct flow6 flow;
	struct tcphdr tcp;
	__be32 option, tsval, tsecr; // if tcp.doff is 8
	__u32 seq, ack;
	__u32 data;  // bytes
	__u32 size;  // of the options and data of each packet on the wire, which is what the MSS limits
	__u32 ident; // IPv4's identification and flags, as they are in the packet
	__u8 flags, ttl, tos;
	bool v6;
};

static __always_inline bool is_mapped(const struct addr6 *a)
{
	return !a->word[0] && !a->word[1] && a->word[2] == bpf_htonl(0xffff);
}

static __always_inline __u32 tcp_at(bool v6)
{
	return v6 ? AT6(tcp) : AT(tcp);
}

// read_segment returns the length that a packet should have, or 0 if it is no sound TCP packet.
static __always_inline __u32 read_segment(struct __sk_buff *skb, struct segment *s)
{
	__u32 length;
	s->v6 = skb->protocol == bpf_htons(ETH_P_IPV6);
	if (s->v6) {
		const struct headers6 *h = pulled(skb, AT6(tcp));
		if (!h || !is_ipv6(h) || h->proto != IPPROTO_TCP)
			return 0;
		copy_words(&s->flow, (void *)h + AT6(src), 2 * sizeof(struct addr6));
		if (is_mapped(&s->flow.src) || is_mapped(&s->flow.dst))
			return 0;
		length = AT6(tcp) + bpf_ntohs(h->length);
		s->ident = (__u32)DONT_FRAGMENT << 16;
		s->ttl = h->hops;
		s->tos = bpf_ntohs(h->class) >> 4;
	} else {
		const struct headers *h = pulled(skb, AT(tcp));
		if (!h || !is_tcp(h) || ip_checksum(&h->ip))
			return 0;
		s->flow.src = (struct addr6){{0, 0, bpf_htonl(0xffff), WORD(h, AT(ip.saddr))}};
		s->flow.dst = (struct addr6){{0, 0, bpf_htonl(0xffff), WORD(h, AT(ip.daddr))}};
		length = ETH_HLEN + bpf_ntohs(h->ip.tot_len);
		s->ident = (__u32)h->ip.frag_off << 16 | h->ip.id;
		s->ttl = h->ip.ttl;
		s->tos = h->ip.tos;
	}
	__u32 at = tcp_at(s->v6);
	if (bpf_skb_load_bytes(skb, at, &s->tcp, sizeof(s->tcp) + 12) && bpf_skb_load_bytes(skb, at, &s->tcp, sizeof(s->tcp)))
		return 0;
	__u32 header = s->tcp.doff * 4;
	if (header < sizeof(s->tcp) || length < at + header || length > skb->len)
		return 0;
	s->flow.sport = s->tcp.source;
	s->flow.dport = s->tcp.dest;
	s->seq = bpf_ntohl(s->tcp.seq);
	s->ack = bpf_ntohl(s->tcp.ack_seq);
	s->flags = ((const __u8 *)&s->tcp)[13] & (FIN | SYN | RST | ACK | URG);
	s->data = length - at - header;
	__u32 each = skb->gso_size;
	s->size = header - sizeof(s->tcp) + (each ?: s->data);
	return length;
}

static __always_inline bool has_timestamps(const struct segment *s)
{
	return s->tcp.doff == 8 && s->option == TIMESTAMPS;
}

// is_usual tells whether a packet only has data or an acknowledgement. Other options may contain sequence numbers.
static __always_inline bool is_usual(const struct segment *s)
{
	return s->flags == ACK && (s->tcp.doff == 5 || has_timestamps(s));
}

// headers_for are the headers that a packet is to get.
struct headers_for {
	struct flow6 flow;
	__u32 macs[3];
	__u32 seq, ack;
	__u16 urgent;
	__u8 ttl, tos;
};

// convert replaces a packet's headers. If it fails, the packet is useless.
__noinline int convert(struct __sk_buff *skb, const struct segment *s, const struct headers_for *to)
{
	if (!s || !to)
		return false;
	bool v6 = !is_mapped(&to->flow.src);
	__u32 length = s->tcp.doff * 4 + s->data;
	if (v6 != s->v6 && bpf_skb_change_proto(skb, v6 ? bpf_htons(ETH_P_IPV6) : bpf_htons(ETH_P_IP), 0))
		return false;
	struct tcphdr tcp = s->tcp;
	tcp.source = to->flow.sport;
	tcp.dest = to->flow.dport;
	tcp.seq = bpf_htonl(to->seq);
	tcp.ack_seq = bpf_htonl(to->ack);
	tcp.urg_ptr = to->urgent;
	if (v6) {
		struct headers6 *h = pulled(skb, sizeof(*h));
		if (!h)
			return false;
		copy_words(h, to->macs, sizeof(to->macs));
		h->eth.h_proto = bpf_htons(ETH_P_IPV6);
		h->class = bpf_htons(6 << 12 | to->tos << 4);
		h->label = 0;
		h->length = bpf_htons(length);
		h->proto = IPPROTO_TCP;
		h->hops = to->ttl;
		copy_words((void *)h + AT6(src), &to->flow, 2 * sizeof(struct addr6));
		copy_words((void *)h + AT6(tcp), &tcp, sizeof(tcp));
	} else {
		struct headers *h = pulled(skb, sizeof(*h));
		if (!h)
			return false;
		struct iphdr ip = {.version = 4, .ihl = 5, .tos = to->tos, .tot_len = bpf_htons(sizeof(ip) + length), .id = s->ident,
				   .frag_off = s->ident >> 16, .ttl = to->ttl, .protocol = IPPROTO_TCP};
		ip.saddr = to->flow.src.word[3];
		ip.daddr = to->flow.dst.word[3];
		ip.check = ip_checksum(&ip);
		copy_words(h, to->macs, sizeof(to->macs));
		h->eth.h_proto = bpf_htons(ETH_P_IP);
		copy_words((void *)h + AT(ip), &ip, sizeof(ip));
		copy_words((void *)h + AT(tcp), &tcp, sizeof(tcp));
	}
	// Only the kernel knows what a device will add to the checksum. The prefix of a mapped address adds nothing.
	const int both = 2 * sizeof(struct addr6);
	__u32 sum = tcp_at(v6) + offsetof(struct tcphdr, check);
	return !bpf_l4_csum_replace(skb, sum, (__u16)~checksum(&s->flow, both), (__u16)~checksum(&to->flow, both), BPF_F_PSEUDO_HDR | 2) &&
	       !bpf_l4_csum_replace(skb, sum, (__u16)~checksum(&s->tcp, sizeof(tcp)), (__u16)~checksum(&tcp, sizeof(tcp)), 2);
}
