// The fast path of IPv6 between tasks. See "IPv6" in doc.go.
#pragma once

#include "awaited.h"
#include "brief.h"
#include "bypass.h"
#include "datagrams.h"
#include "packet6.h"
#include "routes.h"
#include "rules.h"
#include "visits.h"

// LEAVES_AS is a flow after translation, by the tuple of the other direction.
#define ADDR6(a) {{(a).ip6[0], (a).ip6[1], (a).ip6[2], (a).ip6[3]}}
#define LEAVES_AS(t) ((struct flow6){ADDR6((t).dst.u3), ADDR6((t).src.u3), (t).dst.u.all, (t).src.u.all})

// routed6 returns the next hop of a packet, or NULL if that is none for the fast path.
static __always_inline const struct hop *routed6(struct __sk_buff *skb, const struct packet *p, const struct flow6 *to)
{
	const struct hop *r = route_to6(skb, &to->dst, p->now);
	return r && r->dev != p->from && r->dev != way_out && p->size <= r->mtu ? r : NULL;
}

// passes6 returns the next hop of a known connection's packet, or NULL if the packet has to meet the rules.
// returns: the programs can send answers to its sender.
static __always_inline const struct hop *passes6(struct __sk_buff *skb, const struct packet *p, struct nf_conn *ct, struct tracked *c, struct flow6 *to, bool returns)
{
	if ((p->flags & (SYN | ACK)) == SYN) {
		make_way(ct, c);
		return NULL;
	}
	if (c->reply) {
		*to = LEAVES_AS(ct->tuplehash[0].tuple);
		asm volatile("" ::: "memory"); // keeps the two apart: the verifier needs fixed offsets
	} else {
		*to = LEAVES_AS(ct->tuplehash[1].tuple);
	}
	c->to = digested(to);
	bool brief = p->proto == IPPROTO_TCP && after_syn_ack(ct), opens = brief && !c->assured, translated = !same(&c->to, &p->flow);
	if (opens && !(c->mark & KIND_MASK) && !c->reply && translated)
		bar(&c->to, p->now);
	if (c->mark || (opens && !returns))
		return NULL;
	const struct hop *r = routed6(skb, p, to);
	if (!r || !is_accepted(p, c) || !(c->reply || is_allowed(skb, p, &c->to, to)))
		return NULL;
	if (!(brief ? follow(ct, c, p) : established(ct, c, p)))
		return NULL;
	if (has_visits && opens && !translated)
		welcome(p);
	return r;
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
	bool returns = r->mtu;
	stall(p);
	enum side visit;
	if (has_visits && p->proto == IPPROTO_TCP && (visit = visiting(skb, p, &f))) {
		to = f;
		if (!(r = routed6(skb, p, &to)))
			return stays(skb, visit);
	} else {
		if (p->flags == SYN)
			try_rules(skb, p);
		struct tracked c;
		struct nf_conn *ct = entry_of(skb, &f, sizeof(f), p->proto, &c);
		if (!ct)
			return 0;
		r = passes6(skb, p, ct, &c, &to, returns);
		bpf_ct_release(ct);
	}
	if (!r || !(h = first(skb, UDP_HEADERS6)))
		return 0;
	copy_words(h, r->macs, sizeof(r->macs));
	rewrite6(skb, h, &f, &to);
	skb->priority = 0; // as after a veth
	return r->dev;
}
