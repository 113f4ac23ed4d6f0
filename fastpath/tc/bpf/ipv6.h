// The fast path of IPv6 between tasks. See "IPv6" in doc.go.
#pragma once

#include "awaited.h"
#include "brief.h"
#include "bypass.h"
#include "datagrams.h"
#include "packet6.h"
#include "routes.h"

#define AF_INET6 10

struct route6 {
	__u64 cookie, until;
	struct addr6 dst;
	struct hop hop;
};

// Addresses that share a place displace each other.
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << ROUTES_BITS);
	__type(key, __u32);
	__type(value, struct route6);
} routes6 SEC(".maps");

// route_to6 is route_to for IPv6, in the main table.
static __always_inline const struct hop *route_to6(struct __sk_buff *skb, const struct addr6 *dst, __u64 now)
{
	struct route6 *r = route_place(&routes6, digest(dst));
	if (!r)
		return NULL;
	if (r->cookie == cookie && same_addr(&r->dst, dst) && now < r->until)
		return &r->hop;
	struct bpf_fib_lookup q = {.family = AF_INET6};
	copy_words(q.ipv6_dst, dst, sizeof(*dst));
	__u32 lasts = ask_route(skb, &q, 0, &r->hop);
	if (!lasts)
		return NULL;
	r->cookie = cookie;
	r->until = now + lasts;
	r->dst = *dst;
	return &r->hop;
}

// LEAVES_AS is a flow after translation, by the tuple of the other direction.
#define ADDR6(a) {{(a).ip6[0], (a).ip6[1], (a).ip6[2], (a).ip6[3]}}
#define LEAVES_AS(t) ((struct flow6){ADDR6((t).dst.u3), ADDR6((t).src.u3), (t).dst.u.all, (t).src.u.all})

// passes6 returns the next hop of a known connection's packet, or NULL if the packet has to meet the rules.
static __always_inline const struct hop *passes6(struct __sk_buff *skb, const struct packet *p, struct nf_conn *ct, struct tracked *c, struct flow6 *to)
{
	if ((p->flags & (SYN | ACK)) == SYN) {
		make_way(ct, c);
		return NULL;
	}
	if (c->mark)
		return NULL;
	if (c->reply) {
		*to = LEAVES_AS(ct->tuplehash[0].tuple);
		asm volatile("" ::: "memory"); // keeps the two apart: the verifier needs fixed offsets
	} else {
		*to = LEAVES_AS(ct->tuplehash[1].tuple);
	}
	c->to = digested(to);
	const struct hop *r = route_to6(skb, &to->dst, p->now);
	if (!r || r->dev == p->from || r->dev == way_out || p->size > r->mtu)
		return NULL;
	return is_accepted(p, c) && established(ct, c, p) ? r : NULL;
}

// prepare6 is prepare for IPv6. It is a function of its own, because it needs its own stack.
__noinline int prepare6(struct __sk_buff *skb, struct packet *p)
{
	struct headers6 *h = pulled(skb, UDP_HEADERS6);
	if (!p || !h || !is_ipv6(h) || h->hops <= 1 || bpf_ntohs(h->length) != skb->len - AT6(tcp) || p->from == way_out)
		return 0;
	struct flow6 f, to;
	copy_words(&f, (void *)h + AT6(src), sizeof(f));
	p->flow = digested(&f);
	p->proto = h->proto;
	if (p->proto == IPPROTO_UDP && (p->from != vxlan || may_arrive())) {
		p->size = split_size6(skb, h, sizeof(h->udp));
	} else if (p->proto == IPPROTO_TCP && (h = pulled(skb, sizeof(*h)))) {
		p->size = split_size6(skb, h, h->tcp.doff * 4);
		read_tcp(skb, h, AT6(tcp), p);
	} else {
		return 0;
	}
	const struct hop *r = route_to6(skb, &f.src, p->now);
	if (!r || r->dev != p->from) // another task's address, or a client of a published port
		return 0;
	stall(p);
	struct tracked c;
	struct nf_conn *ct = entry_of(skb, &f, sizeof(f), p->proto, &c);
	if (!ct)
		return 0;
	r = passes6(skb, p, ct, &c, &to);
	bpf_ct_release(ct);
	if (!r || !(h = first(skb, UDP_HEADERS6)))
		return 0;
	copy_words(h, r->macs, sizeof(r->macs));
	rewrite6(skb, h, &f, &to);
	skb->priority = 0; // as after a veth
	return r->dev;
}
