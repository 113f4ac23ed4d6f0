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

// way6 is what is done with a packet.
struct way6 {
	struct flow6 to;
	struct hop hop;
};

// routed6 finds the next hop to w->to, and tells whether it is one for the fast path.
static __always_inline bool routed6(struct __sk_buff *skb, const struct packet *p, struct way6 *w)
{
	return route_to6(skb, &w->to.dst, p->now, &w->hop) && w->hop.dev != p->from && w->hop.dev != way_out && p->size <= w->hop.mtu;
}

// admitted6 is all of passes6 that needs no entry. It is a function of its own, as are most here, so that the
// verifier checks it only once. w has the hop back to the sender, and gets the next one.
__noinline int admitted6(struct __sk_buff *skb, const struct packet *p, const struct tracked *c, struct way6 *w, bool opens)
{
	if (!p || !c || !w)
		return false;
	if (opens && !(c->mark & KIND_MASK) && !c->reply && !same(&c->to, &p->flow))
		bar(&c->to, p->now);
	// The programs need both directions to follow a connection.
	if (c->mark || (opens && !w->hop.mtu))
		return false;
	return routed6(skb, p, w) && is_accepted(p, c) && (c->reply || is_allowed(skb, p, &c->to, &w->to));
}

// passes6 tells whether a packet of a known connection passes by the rules.
static __always_inline bool passes6(struct __sk_buff *skb, const struct packet *p, struct nf_conn *ct, struct tracked *c, struct way6 *w)
{
	if ((p->flags & (SYN | ACK)) == SYN) {
		make_way(ct, c);
		return false;
	}
	if (c->reply) {
		w->to = LEAVES_AS(ct->tuplehash[0].tuple);
		asm volatile("" ::: "memory"); // keeps the two apart: the verifier needs fixed offsets
	} else {
		w->to = LEAVES_AS(ct->tuplehash[1].tuple);
	}
	c->to = digested(&w->to);
	if (p->proto != IPPROTO_TCP || !after_syn_ack(ct))
		return admitted6(skb, p, c, w, false) && established(ct, c, p);
	if (!admitted6(skb, p, c, w, !c->assured) || !follow(ct, c, p))
		return false;
	if (has_visits && !c->assured && same(&c->to, &p->flow))
		welcome(p);
	return true;
}

// find6 asks conntrack and the routes for a packet's way. w has its flow, and the hop back to its sender.
__noinline int find6(struct __sk_buff *skb, const struct packet *p, struct way6 *w)
{
	if (!p || !w)
		return false;
	if (p->flags == SYN)
		try_rules(skb, p);
	struct tracked c = {};
	struct nf_conn *ct = entry_of(skb, &w->to, sizeof(w->to), p->proto, &c);
	if (!ct)
		return false;
	bool ok = passes6(skb, p, ct, &c, w);
	bpf_ct_release(ct);
	return ok;
}

// prepare6 is prepare for IPv6. It is a function of its own, because it needs its own stack.
__noinline int prepare6(struct __sk_buff *skb, struct packet *p)
{
	struct headers6 *h = pulled(skb, UDP_HEADERS6);
	if (!p || !h || !is_ipv6(h) || h->hops <= 1 || bpf_ntohs(h->length) != skb->len - AT6(tcp) || p->from == way_out)
		return 0;
	struct flow6 f;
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
	struct way6 w = {f};
	if (!route_to6(skb, &f.src, p->now, &w.hop) || w.hop.dev != p->from) // another task's address, or a client of a published port
		return 0;
	stall(p);
	enum side visit = has_visits && p->proto == IPPROTO_TCP ? visiting6(skb, p, &f) : NO_VISIT;
	if (visit ? !routed6(skb, p, &w) : !find6(skb, p, &w))
		return stays(skb, visit);
	if (!(h = first(skb, UDP_HEADERS6)))
		return 0;
	copy_words(h, w.hop.macs, sizeof(w.hop.macs));
	rewrite6(skb, h, &f, &w.to);
	skb->priority = 0; // as after a veth
	return w.hop.dev;
}
