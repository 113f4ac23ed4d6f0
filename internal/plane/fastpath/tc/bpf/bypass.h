// The host bypass: VXLAN without the VXLAN device and the host's IP stack. See doc.go. It receives only
// TCP: there a packet can overtake another when the way changes, which TCP hides from programs.
#pragma once

#include "datagrams.h"
#include "fold.h"
#include "links.h"
#include "plain.h"
#include "rules.h"
#include "treated.h"

const volatile __u32 host_end;   // index of the egress link in the host's namespace; 0: the network has no bypass
const volatile bool takes_large; // the kernel has ADJ_ROOM_DECAP_L4_UDP

#define ADJ_ROOM_DECAP_L3_IPV6 (1 << 8) // BPF_F_ADJ_ROOM_DECAP_L3_IPV6
#define ADJ_ROOM_DECAP_L4_UDP (1 << 10) // BPF_F_ADJ_ROOM_DECAP_L4_UDP
#define FULL_SIZE 1200                  // bytes of a packet that has probably filled the MTU

struct outer {
	struct ethhdr eth;
	struct iphdr ip;
	struct udphdr udp;
	__be32 flags, vni;
} __attribute__((packed, aligned(2)));

struct tunneled {
	struct outer outer;
	struct ethhdr inner;
} __attribute__((packed, aligned(2)));

// peer_key is another node in one network.
struct peer_key {
	__u32 vni;
	__u16 mac[ETH_ALEN / 2]; // of its VXLAN device
	__u16 zero;
};

// peer is what the kernel has lately done with packets to and from another node.
struct peer {
	__u64 sent_until;  // jiffies: it sent a packet with these headers on this device
	__u64 heard_until; // it delivered a packet to the VXLAN device
	__u32 dev, host_end;
	__u32 size; // of the largest inner packet that it sent in one piece
	__u16 headers[sizeof(struct outer) / 2];
	__u16 own[ETH_ALEN / 2];
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 8192);
	__type(key, struct peer_key);
	__type(value, struct peer);
} peers SEC(".maps");

// copies has peers as they were since the clock's last tick. An array is faster than a hash.
struct copy {
	__u64 jiffy;
	__u64 behind_until; // jiffies: see stays_behind
	__u64 whole_until, split_until; // jiffies: see is_unmerged
	struct peer_key key;
	__u32 ids; // for the IP headers of packets to it
	struct peer peer;
};

#define COPIES 64

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, COPIES);
	__type(key, __u32);
	__type(value, struct copy);
} copies SEC(".maps");

static __always_inline struct peer_key key_of(__u32 network, const void *mac)
{
	const __u16 *m = mac;
	return (struct peer_key){network, {m[0], m[1], m[2]}};
}

static __always_inline struct peer *peer_of(__u32 network, const void *mac)
{
	struct peer_key key = key_of(network, mac);
	return bpf_map_lookup_elem(&peers, &key);
}

// copy_of is peer_of for reading. It reads the peer again if the copy wouldn't let a packet of a size pass.
static __always_inline struct copy *copy_of(__u32 network, const void *mac, __u32 size)
{
	struct peer_key key = key_of(network, mac);
	__u32 place = (network * 7 + bpf_ntohs(key.mac[2])) % COPIES;
	struct copy *c = bpf_map_lookup_elem(&copies, &place);
	if (!c)
		return NULL;
	__u64 now = bpf_jiffies64();
	if (c->jiffy == now && c->key.vni == network && c->key.mac[0] == key.mac[0] && c->key.mac[1] == key.mac[1] && c->key.mac[2] == key.mac[2] &&
	    now < c->peer.heard_until && size <= c->peer.size)
		return c;
	const struct peer *p = bpf_map_lookup_elem(&peers, &key);
	if (!p || now >= p->sent_until)
		return NULL;
	c->ids = bpf_get_prandom_u32();
	c->jiffy = now;
	c->key = key;
	c->peer = *p;
	return c;
}

// sendable tells whether the kernel has lately sent such a packet to a peer.
static __always_inline bool sendable(struct __sk_buff *skb, const struct cargo *load, const struct peer *p)
{
	__u64 now = bpf_jiffies64();
	return may_bypass(load) && now < p->sent_until && load->size <= p->size && skb->len - ETH_HLEN + sizeof(struct outer) <= 0xffff && intact(now);
}

// heard notes that the kernel has delivered a packet to the VXLAN device.
static __always_inline void heard(struct __sk_buff *skb)
{
	const struct ethhdr *eth = first(skb, ETH_HLEN);
	struct peer *p = eth ? peer_of(vni, eth->h_source) : NULL;
	__u64 until = bpf_jiffies64() + hold;
	if (p && p->heard_until != until)
		p->heard_until = until;
}

// encapsulate sends a packet to another node: by the bypass, or else by the VXLAN device.
__noinline int encapsulate(struct __sk_buff *skb)
{
	const struct ethhdr *eth = first(skb, ETH_HLEN);
	struct cargo load;
	struct copy *c = eth && read_cargo(skb, 0, &load) && may_bypass(&load) ? copy_of(vni, eth->h_dest, load.size) : NULL;
	if (!c || !sendable(skb, &load, &c->peer))
		return to_kernel(skb);
	const struct peer *p = &c->peer;
	__u16 id = c->ids;
	c->ids += skb->gso_segs ?: 1;

	// The source port is the one that the VXLAN device takes from the default range of ports,
	// so that routers choose the same path for both.
	__u32 hash = skb->hash ?: bpf_get_hash_recalc(skb);
	__u16 sport = 32768 + ((__u64)(hash ^ hash << 16) * (60999 - 32768) >> 32);
	if (bpf_skb_adjust_room(skb, sizeof(struct outer), BPF_ADJ_ROOM_MAC,
				BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 |
					BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH | BPF_F_ADJ_ROOM_ENCAP_L2(ETH_HLEN)))
		return to_kernel(skb);
	struct tunneled *t = first(skb, sizeof(*t));
	if (!t)
		return TC_ACT_SHOT; // never: it was that long before
	struct outer *o = &t->outer;
	copy_words(&t->inner, o, 2 * ETH_ALEN);
	t->inner.h_proto = o->eth.h_proto;
	copy_words(o, p->headers, sizeof(*o) - sizeof(o->vni));
	WORD(o, offsetof(struct outer, vni)) = bpf_htonl(vni << 8);
	o->ip.tos = (o->ip.tos & ~ECN_CE) | (load.ecn == ECN_CE ? ECN_ECT0 : load.ecn);
	o->ip.tot_len = bpf_htons(skb->len - ETH_HLEN);
	o->ip.id = bpf_htons(id);
	o->ip.check = 0;
	o->ip.check = ip_checksum(&o->ip);
	o->udp.source = bpf_htons(sport);
	o->udp.len = bpf_htons(skb->len - ETH_HLEN - sizeof(o->ip));
	o->udp.check = 0;
	skb->tc_index = 0;
	skb->cb[0] = p->dev;
	return cross(skb, way_out, FOR_WIRE);
}

// shoal_send is at the egress of a network's VXLAN device. It takes TCP that has passed the network's rules
// to the bypass, and tags other packets for shoal_learn. A datagram would lose its place in the queue on that way.
// It also offers TCP to the device of plain TCP, or has it folded.
// It is at the egress of tasks' devices too: for the seals, and without the bypass for the order of datagrams.
SEC("tc")
int shoal_send(struct __sk_buff *skb)
{
	seal_tried(skb);
	if (skb->ifindex != vxlan) {
		has_met_rules(skb);
		return TC_ACT_UNSPEC;
	}
	bool for_kernel = skb->mark == FOR_KERNEL;
	if (for_kernel)
		skb->mark = 0;
	__u32 plain = has_plain && !for_kernel ? plain_dev(skb) : 0;
	if (plain) {
		note_carried(skb, 2); // this packet waits in a queue, and small ones must not overtake it
		skb->mark = OFFERED;
		return bpf_redirect(plain, BPF_F_INGRESS);
	}
	if (folds) {
		if (!for_kernel && will_fold(skb))
			return bpf_redirect(way_out, BPF_F_INGRESS);
		greet(skb);
		skb->tc_index = by_kernel;
	}
	if (!host_end)
		return TC_ACT_UNSPEC;
	const struct ethhdr *eth = first(skb, ETH_HLEN);
	struct cargo load;
	if (!eth || !read_cargo(skb, 0, &load))
		return TC_ACT_UNSPEC;
	struct peer_key key = key_of(vni, eth->h_dest);
	struct peer *p = bpf_map_lookup_elem(&peers, &key);
	if (!p) {
		struct peer unknown = {.host_end = host_end};
		bpf_map_update_elem(&peers, &key, &unknown, BPF_NOEXIST);
	} else if (p->host_end != host_end) {
		p->host_end = host_end;
	} else if (!for_kernel && load.proto == IPPROTO_TCP && sendable(skb, &load, p)) {
		skb->mark = TO_SEND;
		skb->cb[0] = skb->priority;
		return bpf_redirect(way_out, BPF_F_INGRESS); // only an ingress can use bpf_redirect_peer
	}
	skb->tc_index = by_kernel;
	return TC_ACT_UNSPEC;
}

// shoal_cross is at the ingress of the host's end of an egress link.
SEC("tc")
int shoal_cross(struct __sk_buff *skb)
{
	if (skb->mark != FOR_WIRE)
		return TC_ACT_UNSPEC;
	set_crossing(false);
	skb->mark = 0;
	return bpf_redirect(skb->cb[0], 0);
}

// in_tunnel returns the headers of VXLAN with cargo, or NULL for other packets.
static __always_inline const struct tunneled *in_tunnel(struct __sk_buff *skb, struct cargo *load)
{
	const struct tunneled *t = first(skb, sizeof(*t));
	if (!t || t->outer.ip.protocol != IPPROTO_UDP || t->outer.udp.dest != bpf_htons(port) || t->outer.eth.h_proto != bpf_htons(ETH_P_IP) ||
	    !PLAIN(t->outer.ip) || t->outer.flags != VXLAN_FLAGS || skb->vlan_present || !read_cargo(skb, sizeof(t->outer), load))
		return NULL;
	return t;
}

// differs tells whether the host gave two packets to a peer other next hops, or other outer headers.
static __always_inline bool differs(const struct outer *a, const struct outer *b)
{
	const __u16 *x = (const void *)a->eth.h_dest, *y = (const void *)b->eth.h_dest;
	return x[0] != y[0] || x[1] != y[1] || x[2] != y[2] || (a->ip.tos ^ b->ip.tos) & ~ECN_CE || a->ip.ttl != b->ip.ttl;
}

// shoal_learn is at the egress of the underlay's device. It keeps the headers that the kernel gave
// a packet of shoal_send. No socket can set tc_index, and forwarded packets have an ingress device.
SEC("tcx/egress")
int shoal_learn(struct __sk_buff *skb)
{
	if (skb->tc_index != by_kernel || skb->ingress_ifindex)
		return TC_ACT_UNSPEC;
	skb->tc_index = 0;
	struct cargo load;
	const struct tunneled *t = in_tunnel(skb, &load);
	struct peer *p = t ? peer_of(bpf_ntohl(t->outer.vni) >> 8, t->inner.h_dest) : NULL;
	if (!p)
		return TC_ACT_UNSPEC;
	__u64 now = bpf_jiffies64();
	__u64 ns = bpf_ktime_get_coarse_ns();
	bool plain = !is_marked(skb, &load, ns);
	plain &= !is_treated(VARIED, p->sent_until && differs(&t->outer, (const void *)p->headers), ns);
	__u32 size = may_send && plain ? load.size : 0;
	if (now < p->sent_until) {
		if (size > p->size || (!size && p->size))
			p->size = size;
		return TC_ACT_UNSPEC;
	}
	__builtin_memcpy(p->headers, &t->outer, sizeof(t->outer));
	__builtin_memcpy(p->own, t->inner.h_source, ETH_ALEN);
	p->dev = skb->ifindex;
	p->size = size;
	__sync_lock_test_and_set(&p->sent_until, now + hold); // last: other CPUs read the rest after it
	return TC_ACT_UNSPEC;
}

// stays_behind tells whether a packet is left to a kernel without takes_large. If a program removed the
// headers of a large packet there, the kernel would later split it as if it still had them. Data after a
// large packet must not overtake it.
static __always_inline bool stays_behind(struct __sk_buff *skb, const struct cargo *load, struct copy *c, __u64 now)
{
	if (takes_large)
		return false;
	if (skb->gso_size)
		c->behind_until = now + 2;
	return now < c->behind_until && (skb->gso_size || load->flags & FIN || skb->len > sizeof(struct outer) + load->headers);
}

// is_unmerged tells whether a packet belongs to a stream that the card delivers in pieces. Each piece would cost
// the task's TCP as much as a large packet. Data after a full packet must not overtake it.
static __always_inline bool is_unmerged(struct __sk_buff *skb, const struct cargo *load, struct copy *c, __u64 now)
{
	if (skb->gso_size)
		c->whole_until = now + 10 * hold;
	if (now < c->whole_until)
		return false;
	if (load->size >= FULL_SIZE)
		c->split_until = now + 2;
	return now < c->split_until && (load->flags & FIN || skb->len > sizeof(struct outer) + load->headers);
}

// shoal_receive is at the ingress of the underlay's device. It decapsulates what comes from where
// the kernel sends a peer's packets to, while the kernel accepts that peer's packets.
SEC("tcx/ingress")
int shoal_receive(struct __sk_buff *skb)
{
	struct cargo load;
	const struct tunneled *t = in_tunnel(skb, &load);
	if (t && load.proto == IPPROTO_UDP) {
		set_waiting(NULL); // a CPU finishes one device's batch before it takes another device's packets
		return TC_ACT_UNSPEC;
	}
	if (!t || skb->pkt_type != PACKET_HOST || !may_bypass(&load))
		return TC_ACT_UNSPEC;
	const struct outer *o = &t->outer;
	struct copy *c = copy_of(bpf_ntohl(o->vni) >> 8, t->inner.h_source, 0);
	if (!c)
		return TC_ACT_UNSPEC;
	const struct peer *p = &c->peer;
	__u64 now = bpf_jiffies64();
	__u32 mark = is_unmerged(skb, &load, c, now) ? UNMERGED : RECEIVED;
	if (now >= p->heard_until || now >= p->sent_until || p->dev != skb->ifindex || stays_behind(skb, &load, c, now))
		return TC_ACT_UNSPEC;
	const struct outer *sent = (const void *)p->headers;
	const __u16 *to = (const void *)t->inner.h_dest;
	if (o->ip.saddr != sent->ip.daddr || o->ip.daddr != sent->ip.saddr || o->vni != sent->vni || to[0] != p->own[0] || to[1] != p->own[1] ||
	    to[2] != p->own[2])
		return TC_ACT_UNSPEC;
	// The kernel deals with damaged packets, and copies signs of congestion inward (RFC 6040).
	__u8 ecn = o->ip.tos & ECN_CE;
	if (bpf_ntohs(o->ip.tot_len) != skb->len - ETH_HLEN || ip_checksum(&o->ip) || (ecn && ecn != load.ecn) || !intact(now))
		return TC_ACT_UNSPEC;

	// If this program wrote into packets, the kernel would make every packet of the host writable first.
	skb->cb[0] = WORD(to, 0);
	skb->cb[1] = WORD(to, 4);
	skb->cb[2] = WORD(to, 8);
	if (bpf_skb_adjust_room(skb, -(int)sizeof(*o), BPF_ADJ_ROOM_MAC,
				BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET | (takes_large ? ADJ_ROOM_DECAP_L4_UDP : 0) |
					(load.ipv6 ? ADJ_ROOM_DECAP_L3_IPV6 : 0)))
		return TC_ACT_UNSPEC;
	bpf_csum_level(skb, BPF_CSUM_LEVEL_DEC); // the device may have checked the outer checksum only
	return cross(skb, p->host_end, mark);
}

// restore_macs completes the work of shoal_receive.
static __always_inline bool restore_macs(struct __sk_buff *skb)
{
	struct ethhdr *eth = first(skb, ETH_HLEN);
	if (!eth)
		return false;
	WORD(eth, 0) = skb->cb[0];
	WORD(eth, 4) = skb->cb[1];
	WORD(eth, 8) = skb->cb[2];
	eth->h_proto = skb->protocol;
	return true;
}
