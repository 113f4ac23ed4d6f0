// The programs of plain TCP. docs/guides/plain-tcp.md has the design.

#include "segment.h"

char __license[] SEC("license") = "GPL";

const volatile __u32 to_host; // index of the hub's device that leads to the host
const volatile __u32 mark_returned, mark_arrived, mark_alive, mark_merged, to_merge; // see package reserved

#define CONNS 1024 // plaintcp.MaxConns
#define STOPPED (1u << 31) // in an inner connection's number: its packets stay in the tunnel; carrier.go has the same
#define MS 1000000ull
#define PACKET_OTHERHOST 3

#define USUAL_TTL 63            // of a task's packet that its node has routed
#define OUTER_TTL 64
#define KEEPALIVE_WINDOW 0xfffd // keepalive.go has the same
#define NEAR (1 << 28)          // more bytes than a connection has on their way
#define RELATED (1 << 30)       // more than it sends while its outer connection opens
#define SILENCE (600 * MS)      // three keepalives
#define TIMEOUT (150 * MS)      // less than TCP's shortest retransmission timeout
#define TUNNEL_EVERY (500 * MS)
#define BUSY_RATE 2 // bytes in a microsecond
#define BUSY_AFTER (250 * MS)
#define ASK_EVERY (1000 * MS)
#define LONGEST_TRIP (500 * MS) // data that is unacknowledged for so long counts as lost; resets.go has the same

// What a keepalive says: plaintcp.Stage.
enum stage { UNHEARD, CALLING, CONFIRMED, LEAVING };

// Why a connection's packets stay in the tunnel for good: plaintcp.End.
enum end { OPEN, FINISHED, LEFT, RESET, TIMED_OUT };

// key is an inner connection as it leaves a network for a node, or an outer one as it arrives.
struct key {
	struct flow6 flow;
	__u32 link; // of the network; 0: an outer connection
	__u32 node;
};

// reset is an inner connection's reset that waits for the data before it.
struct reset {
	__u32 count; // changes with the rest; 0: there was none
	__u32 seq, ack, hash;
	__u16 window;
	__u8 flags, ttl, tos;
};

// conn pairs an inner and an outer connection. Its sequence numbers are the inner ones. CPUs may overwrite each
// other's changes, which only sends a packet by the other way.
struct conn {
	// The agent sets these.
	struct flow6 inner; // as it arrives
	struct flow6 outer; // as it leaves
	__u32 macs[3];      // of arriving inner frames
	__u32 link, card;
	__u32 shift, peer_shift; // outer minus inner sequence numbers, of this side and of the other
	__u32 size;              // see segment
	__u32 secret;            // of keepalives

	__u32 sent, acked;     // this side's highest sequence number and acknowledgement, by either way
	__u32 got, peer_acked; // the other side's, by the outer connection
	__u32 stage;           // the other side's highest
	__u32 end;
	__u32 done;    // this side has sent its FIN
	__u32 strayed; // counts packets with new data that took the tunnel
	__u32 carried, arrived; // the end of this side's data in the outer connection, and of all that is known to have arrived
	struct reset held;
	__u64 heard_at, data_at, tunnel_at, carried_at;
	__u64 bytes_out, bytes_in, resent;
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 2 * CONNS);
	__type(key, struct key);
	__type(value, __u32);
} plain_numbers SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, CONNS);
	__type(key, __u32);
	__type(value, struct conn);
} plain_conns SEC(".maps");

// tally is what an inner connection has lately sent through the tunnel.
struct tally {
	__u64 since, bytes, asked_at;
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4 * CONNS);
	__type(key, struct key);
	__type(value, struct tally);
} plain_tallies SEC(".maps");

// plain_busy has the bytes after which a connection is busy; 0: none is.
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} plain_busy SEC(".maps");

// event tells the agent that a conn has another stage, an end or a reset to send, or that an inner connection is busy.
struct event {
	__u32 number; // of the conn; CONNS: the rest is set
	struct key key;
	__u32 seq, ack, size;
	__u32 again; // the agent was told before
};

const struct event *unused_event __attribute__((unused)); // makes bpf2go write the type

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 1 << 17);
} plain_events SEC(".maps");

static __always_inline bool after(__u32 a, __u32 b)
{
	return (__s32)(a - b) > 0;
}

static __always_inline bool within(__u32 a, __u32 b, __u32 distance)
{
	return a - b + distance < 2 * distance;
}

// since is 0 if another CPU has noted a later time.
static __always_inline __u64 since(__u64 now, __u64 then)
{
	return now > then ? now - then : 0;
}

__noinline int tell(__u32 number)
{
	struct event e = {number};
	return bpf_ringbuf_output(&plain_events, &e, sizeof(e), 0);
}

static __always_inline void end(struct conn *c, __u32 number, enum end why)
{
	if (c->end)
		return;
	c->end = why;
	tell(number);
}

// count adds a packet to its connection's tally, and tells the agent once a second while that is busy.
static __always_inline long count(const struct key *key, const struct segment *s)
{
	const __u64 *busy = only(&plain_busy);
	if (!busy || !*busy || !is_usual(s))
		return 0;
	__u64 now = bpf_ktime_get_coarse_ns();
	struct tally *t = bpf_map_lookup_elem(&plain_tallies, key);
	if (!t)
		return bpf_map_update_elem(&plain_tallies, key, &(struct tally){now, s->data}, BPF_ANY);
	__u64 age = since(now, t->since);
	if (age > BUSY_AFTER && t->bytes < age / 1000 * BUSY_RATE)
		*t = (struct tally){now, 0, t->asked_at};
	t->bytes += s->data;
	if (t->bytes < *busy || since(now, t->asked_at) < ASK_EVERY)
		return 0;
	struct event e = {CONNS, *key, s->seq + s->data, s->ack, s->size, t->asked_at != 0};
	*t = (struct tally){now, 0, now};
	return bpf_ringbuf_output(&plain_events, &e, sizeof(e), 0);
}

// advances notes a packet of this side, and tells whether it has new data or a new acknowledgement. All others
// take the tunnel. So a retransmission and its answer get through, whatever happens to the outer connection.
static __always_inline bool advances(struct conn *c, __u32 number, const struct segment *s, __u64 now)
{
	if (s->flags & SYN) {
		end(c, number, FINISHED);
		return false;
	}
	if (!within(s->seq, c->sent, RELATED) || !within(s->ack, c->acked, RELATED))
		return false;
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
	if (repeats) {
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
	if (c->end || c->stage != CONFIRMED || since(now, c->heard_at) > SILENCE)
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

// has_arrived notes that the other side has this side's data up to a sequence number.
static __always_inline void has_arrived(struct conn *c, __u32 number, __u32 seq)
{
	if (!after(seq, c->arrived) || !within(seq, c->sent, NEAR))
		return;
	c->arrived = seq;
	if (c->held.count && !after(c->carried, seq))
		tell(number);
}

// holds keeps a reset back that could overtake data in the outer connection, because nothing repeats data after a reset.
// The agent sends the reset when that data has arrived or is lost. Of several resets, it sends the furthest.
static __always_inline bool holds(struct __sk_buff *skb, struct conn *c, __u32 number, const struct segment *s, __u64 now)
{
	if (!within(s->seq, c->sent, NEAR))
		return false;
	// A further reset without ACK answers a packet of the other side, and repeats its acknowledgement (RFC 9293, section
	// 3.10.7.1). That packet may have taken the tunnel.
	if (c->held.count && !(s->flags & ACK))
		has_arrived(c, number, s->seq);
	if (!after(c->carried, c->arrived) || since(now, c->carried_at) >= LONGEST_TRIP)
		return false;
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
	__u32 entry = found ? *found : CONNS, number = entry & ~STOPPED;
	struct conn *c = bpf_map_lookup_elem(&plain_conns, &number);
	__u64 now = bpf_ktime_get_coarse_ns();
	if (c && s.flags & RST) {
		end(c, number, FINISHED);
		return holds(skb, c, number, &s, now) ? TC_ACT_STOLEN : give_back(skb);
	}
	if (!c || entry & STOPPED) {
		if (skb->gso_size)
			count(&key, &s);
		return give_back(skb);
	}
	if (!advances(c, number, &s, now))
		return give_back(skb);
	if (!fits(c, &s, now)) {
		if (s.data || s.flags & FIN)
			c->strayed++;
		return give_back(skb);
	}
	// The unused urgent pointer has the inner TTL and DSCP. The source MAC address has the card for shoal_plain_exit.
	struct headers_for to = {c->outer, {0, 0, c->card}, s.seq + c->shift, s.ack + c->peer_shift,
				 bpf_htons((s.ttl ^ USUAL_TTL) << 8 | (s.tos & ~ECN_BITS)), OUTER_TTL, s.tos & ECN_BITS};
	if (!convert(skb, &s, &to))
		return TC_ACT_SHOT;
	if (s.data) {
		c->bytes_out += s.data;
		c->carried = s.seq + s.data;
		c->carried_at = now;
	}
	return bpf_redirect_peer(to_host, 0);
}

// shoal_plain_release is at the ingress of the hub's loopback device. It gives the tunnel a reset that the agent sends
// there, with its conn's number as the mark.
SEC("tc")
int shoal_plain_release(struct __sk_buff *skb)
{
	__u32 number = skb->mark;
	const struct conn *c = bpf_map_lookup_elem(&plain_conns, &number);
	if (!c)
		return TC_ACT_SHOT;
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
static __always_inline void hears(struct conn *c, __u32 number, const struct segment *s, __u32 seq)
{
	__u32 stage = bpf_ntohl(s->tsecr);
	if (after(seq, c->got))
		c->got = seq;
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

// shoal_plain_in is at the ingress of the hub's link to the host.
SEC("tc")
int shoal_plain_in(struct __sk_buff *skb)
{
	struct segment s = {};
	__u32 length = read_segment(skb, &s);
	struct key key = {s.flow};
	const __u32 *number = length ? bpf_map_lookup_elem(&plain_numbers, &key) : NULL;
	struct conn *c = number ? bpf_map_lookup_elem(&plain_conns, number) : NULL;
	if (!c)
		return TC_ACT_SHOT;
	if (s.flags & (SYN | FIN | RST)) // these concern only the outer connection
		end(c, *number, RESET);
	if (!is_usual(&s))
		return TC_ACT_SHOT;
	__u32 seq = s.seq - c->peer_shift, ack = s.ack - c->shift;
	bool stamped = has_timestamps(&s) && bpf_ntohl(s.tsval) == (s.seq ^ s.ack ^ c->secret);
	bool keepalive = !s.data && (stamped || s.tcp.window == bpf_htons(KEEPALIVE_WINDOW));
	if (keepalive ? !stamped : !is_due(c, &s, seq, ack))
		return TC_ACT_SHOT;
	c->heard_at = bpf_ktime_get_coarse_ns();
	has_arrived(c, *number, ack);
	if (keepalive)
		hears(c, *number, &s, seq);

	__u16 urgent = bpf_ntohs(s.tcp.urg_ptr);
	struct headers_for to = {c->inner, {c->macs[0], c->macs[1], c->macs[2]}, seq, ack, 0, urgent >> 8 ^ USUAL_TTL,
				 (urgent & ~ECN_BITS) | (s.tos & ECN_BITS)};
	if (!trim(skb, length) || !convert(skb, &s, &to))
		return TC_ACT_SHOT;
	bpf_skb_change_type(skb, PACKET_OTHERHOST);
	skb->mark = keepalive ? mark_alive : mark_arrived;
	return bpf_redirect_peer(c->link, 0);
}
