// The programs of package tc: see its documentation. Whatever they aren't sure of goes the long way.

#include "bypass.h"
#include "conntrack.h"
#include "packet.h"
#include "routes.h"

char __license[] SEC("license") = "GPL"; // bpf_skb_ct_lookup asks for it

// With a node's number: the mark of connections to published ports that entered by that node, and
// the routing table of their replies. 0 stands for this node.
const volatile __u32 node_mark;
const volatile __u32 node_table;
#define NODE_MASK 0xffff

// entered finds the connection of a packet that another node forwards from a published port. That
// direction is in the node's conntrack zone, so the connection is looked up by its replies.
static __always_inline bool entered(struct __sk_buff *skb, const struct flow *is, __u8 proto, __u32 node, struct tracked *c)
{
	struct flow reply = {is->dst, is->src, is->dport, is->sport};
	if (!node || !established(skb, &reply, proto, c) || !c->reply || c->mark != node_mark + node || !same(&c->to, &reply))
		return false;
	c->to = *is;
	c->reply = false;
	return true;
}

// forward passes on a packet that came by device from, or returns TC_ACT_UNSPEC if the packet has to
// meet the rules.
static __always_inline int forward(struct __sk_buff *skb, struct headers *h, __u32 from)
{
	if (!PLAIN(h->ip) || h->ip.ttl <= 1 || bpf_ntohs(h->ip.tot_len) != skb->len - ETH_HLEN || skb->vlan_present)
		return TC_ACT_UNSPEC;
	__u8 proto = h->ip.protocol;
	// conntrack has to see how connections begin and end.
	if (proto == IPPROTO_TCP ? h->tcp.syn || h->tcp.fin || h->tcp.rst : proto != IPPROTO_UDP)
		return TC_ACT_UNSPEC;
	struct flow is = {h->ip.saddr, h->ip.daddr, h->tcp.source, h->tcp.dest};
	__u32 size = wire_size(skb, h);

	// The route to the sender has to lead back to where the packet came from. Other tasks'
	// addresses don't.
	const struct route *r = route_to(skb, is.src, 0);
	if (!r)
		return TC_ACT_UNSPEC;
	struct tracked c;
	if (r->dev == from) {
		if (!established(skb, &is, proto, &c))
			return TC_ACT_UNSPEC;
	} else if (from != vxlan || r->dev != way_out || !entered(skb, &is, proto, h->eth.h_source[4] << 8 | h->eth.h_source[5], &c)) {
		return TC_ACT_UNSPEC;
	}
	if (c.mark && (c.mark & ~NODE_MASK) != node_mark)
		return TC_ACT_UNSPEC;

	__u32 node = c.mark & NODE_MASK;
	r = route_to(skb, c.to.dst, c.reply && node ? node_table + node : 0);
	if (!r || r->dev == from || size > r->mtu)
		return TC_ACT_UNSPEC;
	// Of what uses the egress link, only ports that are published on this node.
	if ((from == way_out && (c.mark != node_mark || c.reply)) || (r->dev == way_out && (c.mark != node_mark || !c.reply)))
		return TC_ACT_UNSPEC;

	__builtin_memcpy(&h->eth, r->macs, sizeof(r->macs));
	__u32 sum = h->ip.check + bpf_htons(0x0100); // RFC 1141: one hop less
	h->ip.check = sum + (sum >= 0xffff);
	h->ip.ttl--;
	rewrite(skb, proto, &is, &c.to);
	skb->mark = 0;
	if (r->dev != vxlan)
		return bpf_redirect_peer(r->dev, 0);
	return host_end ? encapsulate(skb) : bpf_redirect(vxlan, 0);
}

// shoal_fast is at the ingress of a network's devices.
SEC("tc")
int shoal_fast(struct __sk_buff *skb)
{
	__u32 from = skb->ifindex;
	bool received = false; // by the bypass, in place of the VXLAN device
	if (host_end && from == way_out) {
		if (skb->mark == TO_SEND)
			return encapsulate(skb);
		if (skb->mark == RECEIVED) {
			set_crossing(false);
			received = true;
			from = vxlan;
		}
	} else if (from == vxlan && skb->mark == RECEIVED) {
		skb->mark = 0;
		return TC_ACT_UNSPEC;
	}

	int verdict = TC_ACT_UNSPEC;
	if (skb->protocol == bpf_htons(ETH_P_IP) && skb->pkt_type == PACKET_HOST) {
		if (!first(skb, sizeof(struct headers)))
			bpf_skb_pull_data(skb, sizeof(struct headers));
		struct headers *h = first(skb, sizeof(*h));
		if (h) {
			if (host_end && from == vxlan && !received)
				heard(h);
			verdict = forward(skb, h, from);
		}
	}
	return received && verdict == TC_ACT_UNSPEC ? bpf_redirect(vxlan, BPF_F_INGRESS) : verdict;
}
