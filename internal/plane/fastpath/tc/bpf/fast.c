// The programs of package tc: see its documentation. Whatever they aren't sure of goes the long way.

#include "awaited.h"
#include "brief.h"
#include "bypass.h"
#include "conntrack.h"
#include "datagrams.h"
#include "fold.h"
#include "ipv6.h"
#include "packet.h"
#include "recent.h"
#include "rescue.h"
#include "routes.h"
#include "rules.h"
#include "visits.h"

char __license[] SEC("license") = "GPL"; // bpf_skb_ct_lookup asks for it

// With a node's number: the mark of connections to published ports that entered by that node, and
// the routing table of their replies. 0 stands for this node.
const volatile __u32 node_mark;
const volatile __u32 node_table;
#define NODE_MASK 0xffff

// entered checks the connection of a packet that another node forwards from a published port. That
// direction is in the node's conntrack zone, so c is what conntrack knows about the replies.
static __always_inline bool entered(const struct packet *p, struct tracked *c)
{
	struct flow reply = reversed(&p->flow);
	if (!c->reply || c->mark != node_mark + p->node || !same(&c->to, &reply))
		return false;
	c->to = p->flow;
	c->reply = false;
	return true;
}

// table_of returns the routing table of a connection's replies.
static __always_inline __u32 table_of(const struct tracked *c)
{
	return c->mark & NODE_MASK ? node_table + (c->mark & NODE_MASK) : 0;
}

// routed finds the way of a connection's packet.
static __always_inline bool routed(struct __sk_buff *skb, const struct packet *p, const struct tracked *c, struct way *w)
{
	if (c->mark && (c->mark & ~NODE_MASK) != node_mark)
		return false;
	const struct hop *r = route_to(skb, c->to.dst, c->reply ? table_of(c) : 0);
	if (!r || r->dev == p->from || p->size > r->mtu || !is_accepted(p, c))
		return false;
	// Of what uses the egress link, only ports that are published on this node.
	if ((p->from == way_out && (c->mark != node_mark || c->reply)) || (r->dev == way_out && (c->mark != node_mark || !c->reply)))
		return false;
	*w = (struct way){c->to, *r};
	return true;
}

// allowed is is_allowed for a packet of a known connection. Rules let all answers pass.
static __always_inline bool allowed(struct __sk_buff *skb, const struct packet *p, const struct tracked *c)
{
	return c->reply || is_allowed(skb, p, &c->to, NULL);
}

// passes tells whether a packet of a known connection passes by the rules.
static __always_inline bool passes(struct __sk_buff *skb, const struct packet *p, struct nf_conn *ct, const struct tracked *c, struct way *w)
{
	if ((p->flags & (SYN | ACK)) == SYN) {
		make_way(ct, c);
		return false;
	}
	if (p->proto == IPPROTO_TCP && after_syn_ack(ct)) {
		if (!c->assured) { // the programs need both directions to follow it
			if (!(c->mark & KIND_MASK) && !c->reply && !same(&c->to, &p->flow))
				bar(&c->to, p->now);
			const struct hop *back = route_to(skb, p->flow.src, table_of(c));
			if (!back || !back->mtu)
				return false;
		}
		if (!routed(skb, p, c, w) || !allowed(skb, p, c) || !follow(ct, c, p))
			return false;
		if (has_visits && !c->assured && !c->mark && same(&c->to, &p->flow))
			welcome(p);
		return true;
	}
	if (p->flags & (FIN | RST))
		stir_both(&p->flow, &c->to, p->now);
	if (!routed(skb, p, c, w) || !allowed(skb, p, c) || !established(ct, c, p))
		return false;
	if (p->flags == ACK)
		remember(p, w);
	return true;
}

// find asks the routes and conntrack for a packet's way. It is a function of its own, so that the
// verifier checks it only once.
__noinline int find(struct __sk_buff *skb, const struct packet *p, struct way *w)
{
	if (!p || !w)
		return false;
	// The route to the sender has to lead back to where the packet came from. Other tasks'
	// addresses don't.
	const struct hop *back = route_to(skb, p->flow.src, 0);
	if (!back)
		return false;
	bool foreign = back->dev != p->from;
	if (foreign && (p->from != vxlan || back->dev != way_out || !p->node))
		return false;
	stall(p);
	enum side visit;
	if (has_visits && !foreign && p->proto == IPPROTO_TCP && p->from != way_out && (visit = visiting4(skb, p)))
		return routed(skb, p, &(struct tracked){.to = p->flow, .answered = true}, w) || stays(skb, visit);
	if (p->flags == SYN)
		try_rules(skb, p);
	struct flow key = foreign ? reversed(&p->flow) : p->flow;
	struct tracked c;
	struct nf_conn *ct = look_up(skb, &key, p->proto, &c);
	if (!ct)
		return false;
	bool ok = (!foreign || entered(p, &c)) && passes(skb, p, ct, &c, w);
	bpf_ct_release(ct);
	return ok;
}

// prepare reads a packet into p, and changes its headers for the next hop. It returns the next device, or 0 if
// the packet has to meet the rules.
static __always_inline __u32 prepare(struct __sk_buff *skb, struct packet *p)
{
	struct headers *h = pulled(skb, UDP_HEADERS);
	if (!h || !PLAIN(h->ip) || h->ip.ttl <= 1 || bpf_ntohs(h->ip.tot_len) != skb->len - ETH_HLEN)
		return 0;
	p->flow = flow_of(h);
	p->node = h->eth.h_source[4] << 8 | h->eth.h_source[5];
	p->proto = h->ip.protocol;
	if (p->proto == IPPROTO_UDP && (p->from != vxlan || may_arrive())) {
		p->size = split_size(skb, h, sizeof(h->udp));
	} else if (p->proto == IPPROTO_TCP && (h = pulled(skb, sizeof(*h)))) {
		p->size = split_size(skb, h, h->tcp.doff * 4);
		read_tcp(skb, h, AT(tcp), p);
	} else {
		return 0;
	}
	struct way w = {};
	if (!(p->flags == ACK && !p->stalls && recall(p, &w)) && !find(skb, p, &w)) {
		if (p->flags & (SYN | FIN | RST))
			stir(&p->flow, p->now);
		return 0;
	}

	copy_words(h, w.hop.macs, sizeof(w.hop.macs));
	__u32 sum = h->ip.check + bpf_htons(0x0100); // RFC 1141: one hop less
	h->ip.check = sum + (sum >= 0xffff);
	h->ip.ttl--;
	skb->priority = w.hop.dev == vxlan ? priority_of(h) : 0; // as after routing, or after a veth
	if (!same(&p->flow, &w.to))
		rewrite(skb, h, p->proto, &p->flow, &w.to);
	return w.hop.dev;
}

// forward passes on a packet that came by device from, or returns TC_ACT_UNSPEC if the packet has to
// meet the rules.
static __always_inline int forward(struct __sk_buff *skb, __u32 from)
{
	struct packet p = {.now = bpf_jiffies64(), .from = from, .generation = generation()};
	__u32 dev = 0;
	if (skb->protocol == bpf_htons(ETH_P_IP))
		dev = prepare(skb, &p);
	else if (skb->protocol == bpf_htons(ETH_P_IPV6))
		dev = prepare6(skb, &p);
	if (!dev)
		return in_sockets && p.proto == IPPROTO_TCP && from != vxlan && from != way_out ? rescue(skb) : TC_ACT_UNSPEC;
	skb->mark = 0;
	if (dev == vxlan) {
		__u32 plain = has_plain && p.proto == IPPROTO_TCP ? plain_dev(skb) : 0;
		if (plain)
			return offer(skb, plain);
		if (folds)
			return p.proto == IPPROTO_TCP && will_fold(skb) ? fold(skb) : to_kernel(skb);
		return host_end ? encapsulate(skb) : bpf_redirect(vxlan, 0);
	}
	// bpf_redirect_peer overtakes packets that met the rules, which wait in the veth's queue. TCP puts data
	// back in order, but a reset that overtakes the handshake's ACK hides the connection from its server.
	return p.proto == IPPROTO_TCP && !(p.flags & RST) ? bpf_redirect_peer(dev, 0) : bpf_redirect(dev, 0);
}

// shoal_fast is at the ingress of a network's devices.
SEC("tc")
int shoal_fast(struct __sk_buff *skb)
{
	__u32 from = skb->ifindex;
	bool received = false; // by the bypass, folded or as plain TCP, in place of the VXLAN device
	if (has_plain && skb->mark >= RETURNED && skb->mark <= OFFERED) {
		if (skb->mark == OFFERED)
			return offer(skb, from);
		if (skb->mark == RETURNED) {
			skb->mark = 0;
			return host_end ? encapsulate(skb) : to_kernel(skb);
		}
		if (skb->mark != MERGED)
			note_carried(skb, CARRIED);
		if (skb->mark == ALIVE)
			return TC_ACT_STOLEN;
		bpf_skb_change_type(skb, PACKET_HOST); // without this program, the namespace drops the packet
		received = true;
	} else if (folds && from == way_out) {
		if (skb->mark == TO_FOLD)
			return fold(skb);
		if (skb->mark == FOLDED) {
			int verdict = unfold(skb);
			if (verdict != TC_ACT_UNSPEC)
				return verdict;
			received = true;
		}
	} else if (host_end && from == way_out) {
		if (skb->mark == TO_SEND) {
			skb->priority = skb->cb[0];
			return encapsulate(skb);
		}
		if (skb->mark == RECEIVED || skb->mark == UNMERGED) {
			set_crossing(false);
			if (!restore_macs(skb))
				return TC_ACT_SHOT; // never: it had these headers
			__u32 plain = has_plain && skb->mark == UNMERGED ? plain_index() : 0;
			if (plain) {
				skb->tc_index = to_merge;
				return bpf_redirect(plain, 0);
			}
			received = true;
		}
	} else if (from == vxlan && skb->mark == RECEIVED) {
		skb->mark = 0;
		return TC_ACT_UNSPEC;
	} else if (from == vxlan && skb->mark == ANSWER) {
		return TC_ACT_UNSPEC;
	}

	if (received) {
		skb->mark = RECEIVED;
		from = vxlan;
	}
	if (has_rules)
		skb->tc_index = 0; // a task may have set it
	if (!host_end && from != vxlan)
		set_waiting(NULL);
	bool for_node = skb->pkt_type == PACKET_HOST;
	if (host_end && from == vxlan && !received && for_node)
		heard(skb);
	if (folds && from == vxlan && !received && for_node && partner_heard(skb))
		return TC_ACT_STOLEN;
	int verdict = for_node && !skb->vlan_present ? forward(skb, from) : TC_ACT_UNSPEC;
	if (from != vxlan || verdict != TC_ACT_UNSPEC)
		return verdict;
	if (received)
		return bpf_redirect(vxlan, BPF_F_INGRESS);
	set_waiting(skb);
	return TC_ACT_UNSPEC;
}
