// The programs of plain TCP. docs/guides/plain-tcp.md has the design.

#include "busy.h"
#include "conn.h"
#include "reuse.h"
#include "tail.h"

char __license[] SEC("license") = "GPL";

// advances notes a packet of this side, and tells whether it has new data or a new acknowledgement. All others
// take the tunnel, unless they are early. So a retransmission and its answer get through, whatever happens to the outer
// connection.
static __always_inline bool advances(struct conn *c, __u32 number, const struct segment *s, __u64 now)
{
	if (s->flags & SYN) {
		end(c, number, FINISHED);
		return false;
	}
	if (!within(s->seq, c->sent, RELATED) || !within(s->ack, c->acked, RELATED))
		return false;
	c->used_at = now;
	bool acks = after(s->ack, c->acked), repeats = after(c->sent, s->seq);
	__u32 next = s->seq + s->data + (s->flags & FIN);
	if (acks)
		c->acked = s->ack;
	if (after(next, c->sent))
		c->sent = next;
	if (s->flags & FIN) {
		c->done = true;
		return !repeats;
	}
	if (!s->data)
		return acks;
	if (repeats && c->use == CARRIES) {
		c->resent += s->data;
		if (c->bytes_out && since(now, c->data_at) > TIMEOUT)
			end(c, number, TIMED_OUT);
	}
	c->data_at = now;
	return !repeats;
}

// fits tells whether the outer connection can carry a packet that advances.
static __always_inline bool fits(struct conn *c, const struct segment *s, __u64 now)
{
	if (c->end || c->use != CARRIES || c->stage != CONFIRMED || since(now, c->heard_at) > SILENCE)
		return false;
	if (!is_usual(s) || s->tcp.urg_ptr || s->size > c->size || s->data > 0xffff - sizeof(struct iphdr) - 32)
		return false;
	if (after(s->ack, c->got)) // a firewall drops what acknowledges data that it hasn't seen
		return false;
	if (s->data)
		return true;
	// The nodes watch each other closely only while their VXLAN devices have traffic.
	if (since(now, c->tunnel_at) > TUNNEL_EVERY) {
		c->tunnel_at = now;
		return false;
	}
	return s->tcp.window != bpf_htons(KEEPALIVE_WINDOW);
}

// is_early tells whether a packet repeats data that the FIN may only have overtaken. It stays behind that data: else the
// receiver would drop the rest for its older timestamps, and a reset could come before that is repeated too.
static __always_inline bool is_early(const struct conn *c, const struct segment *s, __u64 now)
{
	return c->done && s->data && within(s->seq, c->carried, NEAR) && after(c->carried, s->seq) && is_underway(c, now) &&
	       since(now, c->carried_at) < TIMEOUT;
}

// holds keeps a reset back that could overtake data in the outer connection, because nothing repeats data after a reset.
// The agent sends the reset when that data has arrived, or after it has repeated that data.
// Of several resets, it sends the furthest.
static __always_inline bool holds(struct __sk_buff *skb, struct conn *c, __u32 number, const struct segment *s, __u64 now)
{
	if (!within(s->seq, c->sent, NEAR))
		return false;
	// A further reset without ACK answers a packet of the other side, and repeats its acknowledgement (RFC 9293, section
	// 3.10.7.1). That packet may have taken the tunnel.
	if (c->held.count && !(s->flags & ACK))
		has_arrived(c, number, s->seq);
	// Repeated data is answered, and so brings further resets. These must not end the connection before all is repeated.
	if (!is_underway(c, now))
		return c->held.count && after(c->carried, c->arrived) && after(c->held.seq, s->seq) &&
		       since(now, c->carried_at) < 3 * LONGEST_TRIP;
	if (!c->held.count || after(s->seq, c->held.seq)) {
		c->held = (struct reset){c->held.count, s->seq, s->ack, skb->hash, bpf_ntohs(s->tcp.window), s->flags, s->ttl, s->tos};
		asm volatile("" ::: "memory"); // the agent reads the rest when the count has changed
		c->held.count++;
		tell(number);
	}
	return true;
}

static __always_inline int give_back(struct __sk_buff *skb)
{
	skb->mark = mark_returned;
	return bpf_redirect_peer(skb->ifindex, 0);
}

// shoal_plain_out is at the ingress of the hub's links to networks.
SEC("tc")
int shoal_plain_out(struct __sk_buff *skb)
{
	if (skb->tc_index == to_merge) { // this device's GRO has done that
		skb->tc_index = 0;
		skb->mark = mark_merged;
		return bpf_redirect_peer(skb->ifindex, 0);
	}
	const struct ethhdr *eth = first(skb, ETH_HLEN);
	if (!eth || eth->h_dest[0] & 1) // the device's own multicast
		return TC_ACT_SHOT;
	struct key key = {.link = skb->ifindex, .node = eth->h_dest[4] << 8 | eth->h_dest[5]};
	struct segment s = {};
	if (read_segment(skb, &s) != skb->len)
		return give_back(skb);
	key.flow = s.flow;
	const __u32 *found = bpf_map_lookup_elem(&plain_numbers, &key);
	__u32 number = found ? *found : CONNS;
	struct conn *c = bpf_map_lookup_elem(&plain_conns, &number);
	__u32 turn = c ? turn_of(c) : 0;
	if (c && (turn & 1 || !is_for(c, &s.flow)))
		c = NULL;
	__u64 now = bpf_ktime_get_coarse_ns();
	if (c && s.flags & RST) {
		bool held = holds(skb, c, number, &s, now);
		if (held || !c->reuses)
			end(c, number, FINISHED);
		else
			c->done = true;
		return held ? TC_ACT_STOLEN : give_back(skb);
	}
	bool without = !c || is_stopped(number);
	if (skb->gso_size && (without || (c->use != CARRIES && since(now, c->offered_at) >= OFFER_LASTS)))
		count(skb, &key, &s);
	if (without)
		return give_back(skb);
	bool fresh = advances(c, number, &s, now);
	if (!fresh && !is_early(c, &s, now))
		return give_back(skb);
	if (!fits(c, &s, now)) {
		if (fresh && (s.data || s.flags & FIN))
			c->strayed++;
		return give_back(skb);
	}
	// The unused urgent pointer has the inner TTL and DSCP, and the turn.
	// The source MAC address has the card for shoal_plain_exit.
	struct headers_for to = {c->outer, {0, 0, c->card}, s.seq + c->shift, s.ack + c->peer_shift,
				 bpf_htons((s.ttl ^ USUAL_TTL) << 8 | (s.tos & ~ECN_BITS) | tag_of(turn)), OUTER_TTL, s.tos & ECN_BITS};
	if (turn_of(c) != turn)
		return give_back(skb);
	if (fresh && s.data)
		keep_tail(skb, c, &s, turn);
	if (!convert(skb, &s, &to))
		return TC_ACT_SHOT;
	if (fresh && s.data) {
		c->bytes_out += s.data;
		c->carried = s.seq + s.data;
		c->carried_at = now;
	}
	return bpf_redirect_peer(to_host, 0);
}

// shoal_plain_release is at the ingress of the hub's loopback device. It gives the tunnel the data and the reset that the
// agent sends there, with their conn's number as the mark. It also sends offers.
SEC("tc")
int shoal_plain_release(struct __sk_buff *skb)
{
	__u32 number = skb->mark & ~TO_OFFER;
	struct conn *c = bpf_map_lookup_elem(&plain_conns, &number);
	if (!c)
		return TC_ACT_SHOT;
	if (skb->mark & TO_OFFER)
		return send_offer(skb, c);
	if (c->held.hash) // it chooses the tunnel's source port, and so the path
		bpf_set_hash(skb, c->held.hash);
	skb->mark = mark_returned;
	return bpf_redirect_peer(c->link, 0);
}

// shoal_plain_exit is at the ingress of the host's end of the link to the hub.
SEC("tc")
int shoal_plain_exit(struct __sk_buff *skb)
{
	const void *macs = first(skb, ETH_HLEN);
	return macs && !WORD(macs, 0) ? bpf_redirect_neigh(WORD(macs, 8), NULL, 0, 0) : TC_ACT_SHOT;
}

// hears notes a keepalive, whose timestamp shows that nobody has changed its numbers or options.
static __always_inline void hears(struct conn *c, __u32 number, const struct segment *s)
{
	__u32 stage = bpf_ntohl(s->tsecr);
	c->heard_at = bpf_ktime_get_coarse_ns();
	if (stage == LEAVING)
		end(c, number, LEFT);
	if (stage > c->stage && stage <= LEAVING) {
		c->stage = stage;
		tell(number);
	}
}

// is_due tells whether a packet is one that the other side may be sending now, and notes it.
static __always_inline bool is_due(struct conn *c, const struct segment *s, __u32 seq, __u32 ack)
{
	__u32 next = seq + s->data;
	if (c->stage == UNHEARD || !within(ack, c->sent, NEAR) || !within(next, c->acked, NEAR))
		return false;
	if (s->data ? !after(next, c->acked) : !after(ack, c->peer_acked))
		return false;
	if (after(next, c->got))
		c->got = next;
	if (after(ack, c->peer_acked))
		c->peer_acked = ack;
	c->bytes_in += s->data;
	c->heard_at = c->used_at = bpf_ktime_get_coarse_ns();
	if (c->use == WAITS)
		c->use = CARRIES;
	return true;
}

// trim removes a frame's padding. It also has the kernel forget a card's sum of the packet, which nftables spoils
// when it forwards one.
static __always_inline bool trim(struct __sk_buff *skb, __u32 length)
{
	if (skb->gso_size)
		return length == skb->len;
	if (length == skb->len && bpf_csum_update(skb, 0) >= 0 && bpf_skb_change_tail(skb, length + 1, 0))
		return false;
	return length == skb->len || !bpf_skb_change_tail(skb, length, 0);
}

// number_of returns the number of the outer connection that a flow arrives by, or CONNS.
__noinline int number_of(const struct flow6 *f)
{
	if (!f)
		return CONNS;
	struct key key = {*f};
	const __u32 *number = bpf_map_lookup_elem(&plain_numbers, &key);
	return number ? *number : CONNS;
}

// shoal_plain_in is at the ingress of the hub's link to the host.
SEC("tc")
int shoal_plain_in(struct __sk_buff *skb)
{
	struct segment s = {};
	__u32 length = read_segment(skb, &s);
	__u32 number = length ? number_of(&s.flow) : CONNS;
	struct conn *c = bpf_map_lookup_elem(&plain_conns, &number);
	if (!c)
		return TC_ACT_SHOT;
	if (s.flags & (SYN | FIN | RST)) // these concern only the outer connection
		end(c, number, RESET);
	if (!is_usual(&s) || !trim(skb, length))
		return TC_ACT_SHOT;
	bool stamped = has_timestamps(&s) && bpf_ntohl(s.tsval) == (s.seq ^ s.ack ^ c->secret);
	bool wide = s.tcp.window == bpf_htons(KEEPALIVE_WINDOW), keepalive = !s.data && (stamped || wide);
	if (c->reuses && stamped && wide && s.data == sizeof(struct message))
		return hear_message(skb, &s, number);
	if (keepalive && !stamped)
		return TC_ACT_SHOT;
	if (keepalive)
		hears(c, number, &s);
	__u16 urgent = bpf_ntohs(s.tcp.urg_ptr);
	__u32 turn = turn_of(c);
	if (turn & 1 || (urgent & ECN_BITS) != tag_of(turn)) // it is of another inner connection
		return TC_ACT_STOLEN;
	__u32 seq = s.seq - c->peer_shift, ack = s.ack - c->shift;
	if (!keepalive && !is_due(c, &s, seq, ack))
		return TC_ACT_SHOT;
	if (keepalive && after(seq, c->got))
		c->got = seq;
	has_arrived(c, number, ack);

	struct headers_for to = {c->inner, {c->macs[0], c->macs[1], c->macs[2]}, seq, ack, 0, urgent >> 8 ^ USUAL_TTL,
				 (urgent & ~ECN_BITS) | (s.tos & ECN_BITS)};
	if (turn_of(c) != turn || !convert(skb, &s, &to))
		return TC_ACT_SHOT;
	return deliver(skb, c, keepalive ? mark_alive : mark_arrived);
}
