// Looking connections up in conntrack. Structures of the kernel are declared as far as they are
// read; the loader finds the fields by name (BPF CO-RE).
#pragma once

#include "packet.h"

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
union nf_inet_addr {
	__be32 ip;
	__be32 ip6[4];
};
union nf_conntrack_man_proto {
	__be16 all;
};
struct nf_conntrack_man {
	union nf_inet_addr u3;
	union nf_conntrack_man_proto u;
};
struct nf_conntrack_tuple {
	struct nf_conntrack_man src;
	struct {
		union nf_inet_addr u3;
		union {
			__be16 all;
		} u;
	} dst;
};
struct nf_conntrack_tuple_hash {
	struct nf_conntrack_tuple tuple;
};
struct ip_ct_tcp {
	__u8 state;
	__u8 last_index;
};
union nf_conntrack_proto {
	struct ip_ct_tcp tcp;
};
struct nf_conn {
	__u32 timeout; // jiffies
	struct nf_conntrack_tuple_hash tuplehash[2];
	unsigned long status;
	__u32 mark;
	union nf_conntrack_proto proto;
};
#pragma clang attribute pop

// enum ip_conntrack_status
#define IPS_SEEN_REPLY (1 << 1)
#define IPS_ASSURED (1 << 2)
#define IPS_CONFIRMED (1 << 3)
#define IPS_DYING (1 << 9)

#define TCP_CONNTRACK_SYN_SENT 1 // enum tcp_conntrack
#define TCP_CONNTRACK_SYN_RECV 2
#define TCP_CONNTRACK_ESTABLISHED 3
#define TCP_CONNTRACK_CLOSE_WAIT 5
#define TCP_SYNACK_SET 1 // enum tcp_bit_set

struct bpf_ct_opts___shoal {
	__s32 netns_id;
	__s32 error;
	__u8 l4proto;
	__u8 dir;
	__u8 reserved[2];
};

extern struct nf_conn *bpf_skb_ct_lookup(struct __sk_buff *, struct bpf_sock_tuple *, __u32, struct bpf_ct_opts___shoal *, __u32) __ksym;
extern int bpf_ct_change_timeout(struct nf_conn *, __u32) __ksym;
extern int bpf_ct_change_status(struct nf_conn *, __u32) __ksym;
extern void bpf_ct_release(struct nf_conn *) __ksym;

struct nf_conn___init {
	struct nf_conn ct;
};
enum nf_nat_manip_type { NF_NAT_MANIP_SRC, NF_NAT_MANIP_DST };

extern struct nf_conn___init *bpf_skb_ct_alloc(struct __sk_buff *, struct bpf_sock_tuple *, __u32, struct bpf_ct_opts___shoal *, __u32) __ksym;
extern void bpf_ct_set_timeout(struct nf_conn___init *, __u32) __ksym;
extern int bpf_ct_set_nat_info(struct nf_conn___init *, union nf_inet_addr *, int, enum nf_nat_manip_type) __ksym __weak;
extern struct nf_conn *bpf_ct_insert_entry(struct nf_conn___init *) __ksym;

const volatile __u32 udp_left; // jiffies that conntrack must still remember a UDP stream for
const volatile __u32 young_left; // and a UDP flow that is no stream yet
// How long conntrack remembers a TCP connection that is open, or that one side has closed. 0: the
// programs leave TCP to conntrack.
const volatile __u32 open_ms, half_closed_ms;
const volatile __u32 hz; // jiffies in a second

#define KIND_MASK 0xf0000000 // of marks: spec.MarkKindMask
#define CLOSED_MS 10000 // as conntrack's CLOSE
#define JIFFIES(ms) ((__s32)((ms) / 1000 * hz))

// tracked is what conntrack knows about a flow's packets.
struct tracked {
	struct flow to; // after translation
	__u32 mark;
	__s32 left; // jiffies
	bool reply;
	bool confirmed; // the rules have accepted its first packet
	bool answered; // the rules have accepted packets of both directions
	bool opening;  // it has seen a SYN, and no SYN in return
	bool assured;  // TCP's handshake is complete, or UDP is a stream
};

// entry_of returns the entry of a bpf_sock_tuple, which the caller releases, or NULL. It sets all but c->to.
static __always_inline struct nf_conn *entry_of(struct __sk_buff *skb, void *tuple, const __u32 size, __u8 proto, struct tracked *c)
{
	struct bpf_ct_opts___shoal opts = {.netns_id = -1, .l4proto = proto};
	struct nf_conn *ct = bpf_skb_ct_lookup(skb, tuple, size, &opts, sizeof(opts));
	if (!ct)
		return NULL;
	c->confirmed = (ct->status & (IPS_CONFIRMED | IPS_DYING)) == IPS_CONFIRMED;
	c->answered = c->confirmed && ct->status & IPS_SEEN_REPLY;
	c->assured = ct->status & IPS_ASSURED;
	c->opening = proto == IPPROTO_TCP && ct->proto.tcp.state == TCP_CONNTRACK_SYN_SENT;
	// In this order: another CPU reads the clock, sets the time, and then the status.
	asm volatile("" ::: "memory");
	__u32 timeout = ct->timeout;
	c->left = timeout - (__u32)bpf_jiffies64();
	c->mark = ct->mark;
	c->reply = opts.dir != 0;
	return ct;
}

// look_up returns a flow's entry, which the caller releases, or NULL.
static __always_inline struct nf_conn *look_up(struct __sk_buff *skb, const struct flow *f, __u8 proto, struct tracked *c)
{
	struct bpf_sock_tuple t = {.ipv4 = {f->src, f->dst, f->sport, f->dport}};
	struct nf_conn *ct = entry_of(skb, &t, sizeof(t.ipv4), proto, c);
	if (!ct)
		return NULL;
	// A packet leaves as the other direction's would arrive.
	if (!c->reply) {
		c->to.src = ct->tuplehash[1].tuple.dst.u3.ip;
		c->to.sport = ct->tuplehash[1].tuple.dst.u.all;
		c->to.dst = ct->tuplehash[1].tuple.src.u3.ip;
		c->to.dport = ct->tuplehash[1].tuple.src.u.all;
	} else {
		c->to.src = ct->tuplehash[0].tuple.dst.u3.ip;
		c->to.sport = ct->tuplehash[0].tuple.dst.u.all;
		c->to.dst = ct->tuplehash[0].tuple.src.u3.ip;
		c->to.dport = ct->tuplehash[0].tuple.src.u.all;
	}
	return ct;
}

// is_tracked is look_up for a TCP flow, without the entry.
static __always_inline bool is_tracked(struct __sk_buff *skb, const struct flow *f, struct tracked *c)
{
	struct nf_conn *ct = look_up(skb, f, IPPROTO_TCP, c);
	if (!ct)
		return false;
	bpf_ct_release(ct);
	return true;
}

// expire ends the time of a TCP flow's entry. The next lookup removes it.
static __always_inline void expire(struct __sk_buff *skb, const struct flow *f)
{
	struct tracked c;
	struct nf_conn *ct = look_up(skb, f, IPPROTO_TCP, &c);
	if (!ct)
		return;
	bpf_ct_change_timeout(ct, 0);
	bpf_ct_release(ct);
}

// is_open tells whether conntrack has seen a TCP connection open, and not close.
static __always_inline bool is_open(const struct nf_conn *ct)
{
	return open_ms && ct->proto.tcp.state == TCP_CONNTRACK_ESTABLISHED;
}

// is_half_closed tells whether conntrack has seen one side of a TCP connection close.
static __always_inline bool is_half_closed(const struct nf_conn *ct)
{
	return open_ms && ct->proto.tcp.state == TCP_CONNTRACK_CLOSE_WAIT;
}
