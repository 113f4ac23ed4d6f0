// TCP in WireGuard or ESP without VXLAN. See "Folding" in doc.go.
#pragma once

#include "links.h"
#include "segment.h"
#include "treated.h"

const volatile bool folds;         // the network's packets may be folded
const volatile __u16 folded_range; // how each address of reserved.Folded begins, in network order
const volatile __u32 mac_prefix;   // how each spec.VTEPMAC begins
const volatile bool by_esp;        // the program's device is an xfrm device
const volatile bool has_xfrm;      // the kernel has bpf_skb_get_xfrm_state

#define TRUST (2 * hold) // how long news of another node count; TCP repeats a lost packet only later
#define DENSE 4          // packets in a hold from which a greeting is worth its cost

// WireGuard in userspace reads a packet of so many bytes, and splits it into so many pieces.
#define LONGEST 65400
#define MOST_PIECES 64

// The kinds of folded packets. All but a call say that their sender gets those of the other node.
// A renewal isn't folded. It takes VXLAN in place of a packet with data, which the folded ones would overtake.
enum kind { CARGO, CALL, REPLY, RENEWAL };
#define OF_RENEWAL 4 // a bit in the first byte of its source MAC address

// partner is another node in one network. Its times are jiffies.
struct partner {
	__u64 sent_until;   // the kernel has sent it VXLAN by the WireGuard device dev
	__u64 heard_until;  // the kernel has delivered its VXLAN
	__u64 called_until; // it has sent a folded packet
	__u64 wanted_until; // that was no call
	__u64 told_until;   // it needs no reply
	__u64 asked_until;  // it needs no call
	__u64 fresh_until;  // it needs no renewal
	__u64 count_until;  // the end of the hold that packets is of
	__u32 dev;
	__u32 size;    // of the largest inner packet that the kernel has sent in one piece
	__u32 packets; // that it has sent
};

// Only shoal_wg_learn adds partners, so only a device that encrypts is ever in one.
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 8192);
	__type(key, __u64);
	__type(value, struct partner);
} partners SEC(".maps");

// fold_ends has the index of the host's end of each egress link, by VNI.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__type(key, __u32);
	__type(value, __u32);
} fold_ends SEC(".maps");

// node_at returns the number in the MAC address of a VXLAN device, in network order.
static __always_inline __u16 node_at(const void *mac)
{
	return ((const __u16 *)mac)[2];
}

static __always_inline __u64 partner_key(__u32 network, __u16 node)
{
	return (__u64)network << 32 | node;
}

static __always_inline struct partner *partner_of(__u32 network, __u16 node)
{
	__u64 key = partner_key(network, node);
	return bpf_map_lookup_elem(&partners, &key);
}

// extend writes only if it must, because all CPUs read a partner.
static __always_inline void extend(__u64 *until, __u64 to)
{
	if (*until != to)
		*until = to;
}

// halves is the word of two halves, in the order in which they are in a packet.
static __always_inline __u32 halves(__u16 a, __u16 b)
{
	union {
		__u16 half[2];
		__u32 word;
	} both = {{a, b}};
	return both.word;
}

// partner_heard notes that the kernel has delivered a packet to the VXLAN device, and tells whether that is a renewal.
__noinline int partner_heard(struct __sk_buff *skb)
{
	const struct ethhdr *eth = first(skb, ETH_HLEN);
	if (!eth)
		return false;
	struct partner *p = partner_of(vni, node_at(eth->h_source));
	if (p)
		extend(&p->heard_until, bpf_jiffies64() + TRUST);
	return !!(eth->h_source[0] & OF_RENEWAL);
}

// is_foldable tells whether all that matters of a TCP packet fits into a folded one.
static __always_inline bool is_foldable(struct __sk_buff *skb, const struct cargo *load)
{
	__u32 each = skb->gso_size;
	if (!may_bypass(load) || skb->len > LONGEST || (each && skb->len > MOST_PIECES * each))
		return false;
	const struct headers *h = first(skb, sizeof(*h));
	if (!load->ipv6)
		return h && h->ip.frag_off == DONT_FRAGMENT; // so it needs no identification
	const struct headers6 *h6 = first(skb, sizeof(*h6));
	return h6 && WORD(h6, AT6(src)) && WORD(h6, AT6(src)) == WORD(h6, AT6(dst)) && WORD(h6, AT6(src) + 4) == WORD(h6, AT6(dst) + 4) &&
	       WORD(h6, AT6(src) + 8) == WORD(h6, AT6(dst) + 8);
}

// ready_partner returns the node that a packet is for, if nothing but that node's consent is missing to fold it.
static __always_inline struct partner *ready_partner(struct __sk_buff *skb, __u64 now)
{
	struct cargo load;
	const struct ethhdr *eth = first(skb, ETH_HLEN);
	if (!eth || !read_cargo(skb, 0, &load) || load.proto != IPPROTO_TCP)
		return NULL;
	struct partner *p = partner_of(vni, node_at(eth->h_dest));
	return p && now < p->sent_until && now < p->heard_until && load.size <= p->size && is_foldable(skb, &load) ? p : NULL;
}

static __always_inline void address_to(struct __sk_buff *skb, const struct partner *p, enum kind kind)
{
	skb->mark = TO_FOLD;
	skb->cb[0] = p->dev;
	skb->cb[1] = kind;
	skb->cb[2] = skb->priority;
}

// send_copy has fold make another kind of packet of a copy of this one.
static __always_inline void send_copy(struct __sk_buff *skb, const struct partner *p, enum kind kind)
{
	__u32 mark = skb->mark;
	address_to(skb, p, kind);
	bpf_clone_redirect(skb, way_out, BPF_F_INGRESS); // only an ingress can use bpf_redirect_peer
	skb->mark = mark;
}

// will_fold tells whether a packet for another node is to be folded, and then gives it the mark TO_FOLD.
__noinline int will_fold(struct __sk_buff *skb)
{
	__u64 now = bpf_jiffies64();
	struct partner *p = ready_partner(skb, now);
	if (!p || now >= p->wanted_until)
		return false;
	extend(&p->told_until, now + hold / 2);
	if (now >= p->fresh_until) {
		p->fresh_until = now + hold / 2;
		send_copy(skb, p, RENEWAL);
	}
	address_to(skb, p, CARGO);
	return true;
}

// greet sends a call or a reply if one is due. The packet itself takes VXLAN.
__noinline int greet(struct __sk_buff *skb)
{
	__u64 now = bpf_jiffies64();
	struct partner *p = ready_partner(skb, now);
	if (!p || p->packets < DENSE)
		return 0;
	bool replies = now < p->called_until;
	if (now < (replies ? p->told_until : p->asked_until))
		return 0;
	if (replies)
		p->told_until = now + hold / 2;
	else
		p->asked_until = now + hold;
	send_copy(skb, p, replies ? REPLY : CALL);
	return 0;
}

// fold folds a packet with the mark TO_FOLD, and passes it to shoal_cross. If that program is missing, the host drops the
// packet for its source address.
__noinline int fold(struct __sk_buff *skb)
{
	struct segment s = {};
	const struct ethhdr *eth = read_segment(skb, &s) == skb->len ? first(skb, ETH_HLEN) : NULL;
	if (!eth)
		return TC_ACT_SHOT;
	const __be32 *src = s.flow.src.word;
	__u8 kind = skb->cb[1];
	struct headers_for to = {
		.flow = {{{halves(folded_range, node_at(eth->h_source)), src[0], src[1], src[3]}},
			 {{halves(folded_range, node_at(eth->h_dest)), src[2], bpf_htonl(vni << 8 | kind), s.flow.dst.word[3]}},
			 s.flow.sport,
			 s.flow.dport},
		.seq = s.seq, .ack = s.ack, .urgent = s.tcp.urg_ptr, .ttl = s.ttl, .tos = s.tos};
	if (kind != CARGO && s.data) {
		if (bpf_skb_change_tail(skb, skb->len - s.data, 0))
			return TC_ACT_STOLEN;
		s.data = 0;
	}
	if (kind == RENEWAL) {
		__u8 marked = *(__u8 *)&(__u32){mac_prefix} | OF_RENEWAL;
		return bpf_skb_store_bytes(skb, AT(eth.h_source), &marked, 1, 0) ? TC_ACT_STOLEN : to_kernel(skb);
	}
	if (!convert(skb, &s, &to))
		return TC_ACT_SHOT;
	skb->tc_index = 0;
	skb->priority = skb->cb[2];
	skb->mark = FOR_WIRE;
	return bpf_redirect_peer(way_out, 0);
}

// tunnel has the headers between those of IP and the inner frame.
struct tunnel {
	struct udphdr udp;
	__be32 flags, vni;
	struct ethhdr inner;
} __attribute__((packed, aligned(2)));

// learn_partner notes a packet that the kernel sends by WireGuard, and whose UDP header is at an offset.
static __always_inline void learn_partner(struct __sk_buff *skb, const __u32 at)
{
	struct cargo load;
	void *data = first(skb, at + sizeof(struct tunnel));
	const struct tunnel *t = data + at;
	if (!data || t->flags != VXLAN_FLAGS || !read_cargo(skb, at + offsetof(struct tunnel, inner), &load) ||
	    load.proto != IPPROTO_TCP || is_marked(skb, &load, bpf_ktime_get_coarse_ns()))
		return;
	__u64 key = partner_key(bpf_ntohl(t->vni) >> 8, node_at(t->inner.h_dest)), now = bpf_jiffies64();
	struct partner *p = bpf_map_lookup_elem(&partners, &key);
	if (!p) {
		bpf_map_update_elem(&partners, &key, &(struct partner){}, BPF_NOEXIST);
		return;
	}
	__u32 size = t->inner.h_source[0] & OF_RENEWAL ? 0 : load.size;
	if (now >= p->sent_until || p->dev != skb->ifindex || size > p->size)
		p->size = size;
	if (now >= p->count_until) {
		p->count_until = now + hold;
		p->packets = 0;
	}
	p->packets++;
	p->dev = skb->ifindex;
	extend(&p->fresh_until, now + hold / 2);
	__sync_lock_test_and_set(&p->sent_until, now + hold); // last: other CPUs read the rest after it
}

// shoal_wg_learn is at the egress of the node's devices for WireGuard and ESP, which have no Ethernet header. No socket
// can set tc_index, and forwarded packets have an ingress device.
SEC("tc")
int shoal_wg_learn(struct __sk_buff *skb)
{
	if (skb->tc_index != by_kernel || skb->ingress_ifindex)
		return TC_ACT_UNSPEC;
	skb->tc_index = 0;
	const struct iphdr *ip = first(skb, sizeof(*ip));
	const __u32 ip6 = AT6(udp) - ETH_HLEN;
	if (!may_send || !ip)
		return TC_ACT_UNSPEC;
	if (PLAIN(*ip) && ip->protocol == IPPROTO_UDP)
		learn_partner(skb, sizeof(*ip));
	else if (ip->version == 6 && ((const __u8 *)ip)[AT6(proto) - ETH_HLEN] == IPPROTO_UDP)
		learn_partner(skb, ip6);
	return TC_ACT_UNSPEC;
}

// folded_in returns the VNI and the kind of a folded packet whose IPv6 header is at an offset, or 0 for another packet.
static __always_inline __u32 folded_in(struct __sk_buff *skb, const __u32 at)
{
	const __u32 src = at + AT6(src) - ETH_HLEN, dst = src + sizeof(struct addr6);
	const void *data = skb->protocol == bpf_htons(ETH_P_IPV6) ? first(skb, dst + sizeof(struct addr6)) : NULL;
	return data && *(const __u16 *)(data + src) == folded_range ? bpf_ntohl(WORD(data, dst + 8)) : 0;
}

// is_from_its_node tells whether a folded packet has come by a state of the node that its source names. The state's reqid
// is that node's number.
static __always_inline bool is_from_its_node(struct __sk_buff *skb)
{
	struct bpf_xfrm_state state;
	if (!has_xfrm || bpf_skb_get_xfrm_state(skb, 0, &state, sizeof(state), 0))
		return false;
	const void *data = first(skb, AT6(dst));
	return data && bpf_ntohs(((const __u16 *)(data + AT6(src)))[1]) == state.reqid;
}

// has_frame tells whether an IPv6 packet begins with an Ethernet header. ESP leaves it that of the outer packet, if any.
static __always_inline bool has_frame(struct __sk_buff *skb)
{
	__be16 payload;
	return by_esp && !bpf_skb_load_bytes_relative(skb, 4, &payload, sizeof(payload), BPF_HDR_START_NET) &&
	       skb->len == AT6(tcp) + bpf_ntohs(payload);
}

// shoal_wg_in is at the ingress of those devices. It gives a folded packet to its network, which drops it for its source
// address if shoal_fast is missing. WireGuard has checked that this address is the sender's.
SEC("tc")
int shoal_wg_in(struct __sk_buff *skb)
{
	if (skb->protocol != bpf_htons(ETH_P_IPV6))
		return TC_ACT_UNSPEC;
	bool framed = has_frame(skb);
	pulled(skb, framed ? AT6(tcp) : AT6(tcp) - ETH_HLEN);
	__u32 what = framed ? folded_in(skb, ETH_HLEN) : folded_in(skb, 0), network = what >> 8;
	if (!what)
		return TC_ACT_UNSPEC;
	const __u32 *end = bpf_map_lookup_elem(&fold_ends, &network);
	if (!end)
		return (__u8)what == CARGO ? TC_ACT_SHOT : TC_ACT_STOLEN;
	if (!framed && bpf_skb_change_head(skb, ETH_HLEN, 0))
		return TC_ACT_SHOT;
	if (by_esp && !is_from_its_node(skb))
		return TC_ACT_SHOT;
	const __u16 ipv6 = bpf_htons(ETH_P_IPV6);
	if (bpf_skb_store_bytes(skb, AT(eth.h_proto), &ipv6, sizeof(ipv6), 0))
		return TC_ACT_SHOT;
	skb->mark = FOLDED;
	return bpf_redirect_peer(*end, 0);
}

// unfold restores a packet with the mark FOLDED. It returns TC_ACT_UNSPEC, or the verdict on one that ends here.
__noinline int unfold(struct __sk_buff *skb)
{
	struct segment s = {};
	struct bpf_xfrm_state state;
	// Before May 2025, bpf_redirect_peer left a packet its xfrm state, for which a task would drop it. A way through the queue
	// removes that.
	if (has_xfrm && !bpf_skb_get_xfrm_state(skb, 0, &state, sizeof(state), 0))
		return bpf_redirect(way_out, BPF_F_INGRESS);
	__u32 what = folded_in(skb, ETH_HLEN);
	if (what >> 8 != vni || read_segment(skb, &s) != skb->len)
		return TC_ACT_SHOT;
	const __be32 *src = s.flow.src.word, *dst = s.flow.dst.word;
	__u16 from = ((const __u16 *)src)[1], here = ((const __u16 *)dst)[1];
	struct partner *p = partner_of(vni, from);
	if (p) {
		__u64 until = bpf_jiffies64() + TRUST;
		extend(&p->called_until, until);
		if ((__u8)what != CALL)
			extend(&p->wanted_until, until);
	}
	if ((__u8)what != CARGO)
		return TC_ACT_STOLEN;
	union {
		__u32 word;
		__u16 half[2];
	} prefix = {mac_prefix};
	struct headers_for to = {
		.flow = {{{src[1], src[2], dst[1], src[3]}}, {{src[1], src[2], dst[1], dst[3]}}, s.flow.sport, s.flow.dport},
		.macs = {prefix.word, halves(here, prefix.half[0]), halves(prefix.half[1], from)},
		.seq = s.seq, .ack = s.ack, .urgent = s.tcp.urg_ptr, .ttl = s.ttl, .tos = s.tos};
	return convert(skb, &s, &to) ? TC_ACT_UNSPEC : TC_ACT_SHOT;
}
