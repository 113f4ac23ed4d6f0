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

const volatile __u32 hold;   // jiffies that an answer of the kernel is kept for
const volatile __u64 cookie; // of the namespace: all networks share the maps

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

// Flags of TCP.
#define FIN 0x01
#define SYN 0x02
#define RST 0x04
#define ACK 0x10

// packet is what decides a packet's way.
struct packet {
	__u64 now; // jiffies
	struct flow flow;
	__u32 from; // device
	__u32 size; // see split_size
	__u32 generation; // of the rules, when it came
	__be32 seq, ack; // of TCP
	__u16 node; // that sent it, if it came by VXLAN
	__u8 proto;
	__u8 flags; // of TCP
	bool has_data;
	bool stalls; // it closes TCP's window
};

// hop is where a route leads.
struct hop {
	__u32 dev;
	__u32 mtu;     // 0: the neighbour is unknown, so nothing fits
	__u32 macs[3]; // as in an Ethernet header
};

#define AT(field) offsetof(struct headers, field)
#define UDP_HEADERS (AT(udp) + sizeof(struct udphdr))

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

// pulled is first for a packet whose headers may be in pieces. Earlier pointers into it are invalid afterwards.
static __always_inline void *pulled(struct __sk_buff *skb, __u32 size)
{
	if (!first(skb, size))
		bpf_skb_pull_data(skb, size);
	return first(skb, size);
}

// WORD is 32 bits of a packet. The compiler would read and write them in halves, because it knows
// that headers aren't aligned.
#define WORD(start, offset) (*(__u32 *)((void *)(start) + (offset)))

static __always_inline void copy_words(void *to, const void *from, int size)
{
#pragma unroll
	for (int i = 0; i < size; i += 4)
		WORD(to, i) = WORD(from, i);
}

// PLAIN tells whether an IPv4 header has no options and is no fragment's.
#define PLAIN(ip) ((ip).version == 4 && (ip).ihl == 5 && !((ip).frag_off & bpf_htons(0x3fff)))

static __always_inline bool is_tcp(const struct headers *h)
{
	return h->eth.h_proto == bpf_htons(ETH_P_IP) && PLAIN(h->ip) && h->ip.protocol == IPPROTO_TCP;
}

static __always_inline __u8 tcp_flags(const struct tcphdr *tcp)
{
	return ((const __u8 *)tcp)[13] & (FIN | SYN | RST | ACK);
}

// read_tcp fills in what a packet has in its TCP header, which is at an offset of data.
static __always_inline void read_tcp(struct __sk_buff *skb, const void *data, const __u32 at, struct packet *p)
{
	const struct tcphdr *tcp = data + at;
	p->seq = tcp->seq;
	p->ack = tcp->ack_seq;
	p->flags = tcp_flags(tcp);
	p->has_data = skb->len > at + tcp->doff * 4;
	p->stalls = p->flags == ACK && !tcp->window;
}

// split_size is the size of the IP packet, or of the packets that it will be split into.
static __always_inline __u32 split_size(struct __sk_buff *skb, const struct headers *h, __u32 transport_header)
{
	__u32 segment = skb->gso_size;
	return segment ? sizeof(h->ip) + transport_header + segment : bpf_ntohs(h->ip.tot_len);
}

// priority_of is the priority that routing gives a packet for its type of service (tc-prio(8)).
static __always_inline __u32 priority_of(const struct headers *h)
{
	return 0x4620 >> (h->ip.tos >> 3 & 3) * 4 & 0xf;
}

// checksum is that of RFC 1071 over whole words: 0 if they include it.
static __always_inline __u16 checksum(const void *data, int size)
{
	__u64 sum = 0;
#pragma unroll
	for (int i = 0; i < size; i += 4)
		sum += WORD(data, i);
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return ~(sum + (sum >> 16));
}

static __always_inline __u16 ip_checksum(const void *ip)
{
	return checksum(ip, sizeof(struct iphdr));
}

// changed returns a checksum after 32 bits of its data have changed (RFC 1624).
static __always_inline __u16 changed(__u16 check, __u32 from, __u32 to)
{
	__u32 sum = (__u16)~check + (~from >> 16) + (~from & 0xffff) + (to >> 16) + (to & 0xffff);
	sum = (sum & 0xffff) + (sum >> 16);
	return ~(sum + (sum >> 16));
}

// rewrite changes a packet's addresses and ports. h is invalid afterwards.
static __always_inline void rewrite(struct __sk_buff *skb, struct headers *h, __u8 proto, const struct flow *f, const struct flow *to)
{
	h->ip.check = changed(changed(h->ip.check, f->src, to->src), f->dst, to->dst);
	WORD(h, AT(ip.saddr)) = to->src;
	WORD(h, AT(ip.daddr)) = to->dst;
	h->tcp.source = to->sport;
	h->tcp.dest = to->dport;
	// Only the kernel knows what a device will add to this checksum. UDP's 0 means none, and must stay.
	__u32 sum = proto == IPPROTO_TCP ? AT(tcp.check) : AT(udp.check);
	__u64 flags = proto == IPPROTO_TCP ? 0 : BPF_F_MARK_MANGLED_0;
	if (f->src != to->src)
		bpf_l4_csum_replace(skb, sum, f->src, to->src, flags | BPF_F_PSEUDO_HDR | 4);
	if (f->dst != to->dst)
		bpf_l4_csum_replace(skb, sum, f->dst, to->dst, flags | BPF_F_PSEUDO_HDR | 4);
	if (f->sport != to->sport || f->dport != to->dport)
		bpf_l4_csum_replace(skb, sum, (__u32)f->sport << 16 | f->dport, (__u32)to->sport << 16 | to->dport, flags | 4);
}

static __always_inline struct flow flow_of(const struct headers *h)
{
	return (struct flow){WORD(h, AT(ip.saddr)), WORD(h, AT(ip.daddr)), h->tcp.source, h->tcp.dest};
}

static __always_inline struct flow reversed(const struct flow *f)
{
	return (struct flow){f->dst, f->src, f->dport, f->sport};
}

// hash_of hashes a flow of this network. The upper bits are the best.
static __always_inline __u32 hash_of(const struct flow *f)
{
	const __u64 golden = 0x9e3779b97f4a7c15;
	__u64 h = ((__u64)f->src << 32 | f->dst) * golden;
	return (h ^ h >> 32 ^ cookie << 32 ^ (__u32)f->sport << 16 ^ f->dport) * golden >> 32;
}

static __always_inline __u64 *only(void *map)
{
	__u32 zero = 0;
	return bpf_map_lookup_elem(map, &zero);
}

// place_of returns a flow's element of an array that has 1 << bits.
static __always_inline void *place_of(void *map, int bits, const struct flow *f)
{
	__u32 place = hash_of(f) >> (32 - bits);
	return bpf_map_lookup_elem(map, &place);
}

static __always_inline int same(const struct flow *a, const struct flow *b)
{
	return a->src == b->src && a->dst == b->dst && a->sport == b->sport && a->dport == b->dport;
}
