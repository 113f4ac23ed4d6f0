// Looking connections up in conntrack. Structures of the kernel are declared as far as they are
// read; the loader finds the fields by name (BPF CO-RE).
#pragma once

#include "packet.h"

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
union nf_inet_addr {
	__be32 ip;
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
struct nf_conn {
	__u32 timeout; // jiffies
	struct nf_conntrack_tuple_hash tuplehash[2];
	unsigned long status;
	__u32 mark;
};
#pragma clang attribute pop

// enum ip_conntrack_status
#define IPS_SEEN_REPLY (1 << 1)
#define IPS_ASSURED (1 << 2)
#define IPS_CONFIRMED (1 << 3)
#define IPS_DYING (1 << 9)

struct bpf_ct_opts___shoal {
	__s32 netns_id;
	__s32 error;
	__u8 l4proto;
	__u8 dir;
	__u8 reserved[2];
};

extern struct nf_conn *bpf_skb_ct_lookup(struct __sk_buff *, struct bpf_sock_tuple *, __u32, struct bpf_ct_opts___shoal *, __u32) __ksym;
extern void bpf_ct_release(struct nf_conn *) __ksym;

const volatile __u32 tcp_left; // jiffies that conntrack must still remember a connection for
const volatile __u32 udp_left;

// tracked is what conntrack knows about a flow's packets.
struct tracked {
	struct flow to; // after translation
	__u32 mark;
	bool reply;
};

// established looks a flow up. It fails unless the rules have accepted packets of both directions.
// It also fails once a TCP connection closes, because conntrack then shortens the entry's time.
static __always_inline bool established(struct __sk_buff *skb, const struct flow *f, __u8 proto, struct tracked *c)
{
	struct bpf_sock_tuple t = {.ipv4 = {f->src, f->dst, f->sport, f->dport}};
	struct bpf_ct_opts___shoal opts = {.netns_id = -1, .l4proto = proto};
	struct nf_conn *ct = bpf_skb_ct_lookup(skb, &t, sizeof(t.ipv4), &opts, sizeof(opts));
	if (!ct)
		return false;
	const unsigned long want = IPS_SEEN_REPLY | IPS_ASSURED | IPS_CONFIRMED;
	__s32 left = ct->timeout - (__u32)bpf_jiffies64();
	bool ok = (ct->status & (want | IPS_DYING)) == want && left >= (__s32)(proto == IPPROTO_TCP ? tcp_left : udp_left);
	c->mark = ct->mark;
	c->reply = opts.dir != 0;
	// A packet leaves as the other direction's would arrive.
	if (opts.dir == 0) {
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
	bpf_ct_release(ct);
	return ok;
}
