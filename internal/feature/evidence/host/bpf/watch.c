// Programs at the kernel's tracepoints, which report packets to the agent and change none. Those for drops and
// repetitions always run. Those at the devices, the tap, cost time for each packet, so the agent detaches them when
// they report that the machine is busy.

#include "follow.h"

char __license[] SEC("license") = "GPL";

const volatile __u32 proxy_user;
const volatile bool has_reasons;
const volatile bool is_grave[256]; // the reasons for which TCP or UDP drop no packet of a healthy way

#define NO_FREE_PORT 0xffffffff // a reason beside the kernel's

// Kinds of namespaces, as in package evidence.
enum { HOST = 1, NETWORK, TASK };

// The node's namespaces, by their inodes.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, __u32);
	__type(value, __u8);
} places SEC(".maps");

// The addresses of the node's tasks on LANs, which the host doesn't route to.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, __be32[4]);
	__type(value, __u8);
} on_lan SEC(".maps");

// A run of the tap weighs as much as it delays its traffic: most for short messages, which somebody waits for, and least
// for packets of other namespaces.
enum { FOREIGN = 1, BULK = 4, MESSAGE = 60 };
#define BUSY 60000 // the weight of a second's runs
#define BATCH 1000
#define MAX_REQUEST 16384 // bytes
#define SHORT 1000 // bytes

MAP(runs, BPF_MAP_TYPE_PERCPU_ARRAY, 1, __u32, __u32);
__u64 run_rate;
__u32 busy; // the agent resets it

const struct sighting *unused __attribute__((unused)); // gives bpf2go the type

// count_run wakes the agent once when the tap runs too often.
static __always_inline void count_run(__u32 weight)
{
	__u32 zero = 0, *n = bpf_map_lookup_elem(&runs, &zero);
	if (!n)
		return;
	*n += weight;
	if (*n < BATCH || busy)
		return;
	*n = 0;
	__u64 now = bpf_ktime_get_ns(), cost = SECOND * BATCH / BUSY;
	if (room(&run_rate, now, cost, BUSY / BATCH)) {
		spend(&run_rate, now, cost);
		return;
	}
	busy = 1;
	bpf_ringbuf_output(&sightings, &zero, sizeof(zero), 0);
}

static __always_inline __u8 place_of(__u32 netns)
{
	const __u8 *kind = bpf_map_lookup_elem(&places, &netns);
	return kind ? *kind : 0;
}

// is_egress tells whether a device is the host's end of an egress link, by the first four bytes of its name.
static __always_inline bool is_egress(__u32 name)
{
	return bpf_ntohl(name) >> 8 == ('s' << 16 | 'h' << 8 | 'o');
}

// route_device returns the device that a packet has been routed to.
static __always_inline struct net_device *route_device(const struct sk_buff *skb)
{
	struct dst_entry *dst = (void *)(skb->_skb_refdst & ~1UL);
	return BPF_CORE_READ(dst, dev);
}

// is_tagged tells whether a trace has sent a first packet. The tag is in a SYN's number, or is all of a datagram's data.
static __always_inline bool is_tagged(struct cursor *c, struct sighting *s)
{
	__u32 number = s->seq;
	if (s->tuple.protocol != IPPROTO_TCP) {
		c->at += 8;
		if (s->length != 8 + sizeof(number) || !peek(c, &number, sizeof(number)))
			return false;
		number = bpf_ntohl(number);
	}
	__u32 tag = number >> 8;
	if (!bpf_map_lookup_elem(&tags, &tag))
		return false;
	s->seq = number;
	return true;
}

// concerns_host tells whether a packet in the host's namespace belongs to a task, a published port or the proxy.
static __always_inline bool concerns_host(const struct sk_buff *skb, struct sighting *s)
{
	__u16 port = s->notes & BACK ? s->tuple.src_port : s->tuple.dst_port;
	if (s->peer[3] || (is_published(port) && s->kind != SENT) || bpf_map_lookup_elem(&on_lan, s->tuple.dst))
		return true;
	__u32 to = 0;
	bpf_core_read(&to, sizeof(to), &route_device(skb)->name);
	if (!is_egress(to) && !is_egress(*(__u32 *)s->device))
		return false;
	if (BPF_CORE_READ(skb, sk, sk_uid.val) == proxy_user)
		s->notes |= BY_PROXY;
	return true;
}

// may_be_request tells whether a TCP packet may be a request of the proxy, on a connection that it has kept.
static __always_inline bool may_be_request(const struct sighting *s, __u8 place)
{
	bool leaves_host = place == HOST && s->kind == SENT && !s->peer[3];
	return leaves_host && s->length > 1 && !is_published(s->tuple.src_port);
}

// may_begin tells whether a connection is worth following from this packet on.
static __always_inline bool may_begin(const struct sk_buff *skb, struct cursor *c, struct sighting *s, __u8 place)
{
	bool tcp = s->tuple.protocol == IPPROTO_TCP;
	if (s->kind == REJECTED)
		return false;
	if (tcp && s->flags != SYN) {
		if (may_be_request(s, place))
			return concerns_host(skb, s) && s->notes & BY_PROXY;
		if (s->kind != DROPPED || s->notes & DELIVERED || !(s->length || s->flags & SYN))
			return false;
		if (s->flags & SYN || s->tuple.src_port < s->tuple.dst_port) // servers mostly have the lower port
			s->notes |= BACK;
	} else if (is_tagged(c, s)) {
		s->notes |= TAGGED;
		return true;
	}
	bool loopback = bpf_ntohl(*(__u32 *)s->device) >> 8 == ('l' << 16 | 'o' << 8);
	return !loopback && (tcp || s->tuple.protocol == IPPROTO_UDP) && (place != HOST || concerns_host(skb, s));
}

// cursor_at returns a cursor at a packet's IP header. Each BPF_CORE_READ is a call, so it needs only one.
static __always_inline struct cursor cursor_at(const struct sk_buff *skb, bool received)
{
	if (received) {
		const __u8 *data = BPF_CORE_READ(skb, data);
		return (struct cursor){data, data + (skb->len - skb->data_len)};
	}
	const __u8 *head = BPF_CORE_READ(skb, head);
	return (struct cursor){head + skb->network_header, head + skb->tail};
}

// is_routine tells whether a packet at a device is TCP that neither begins a connection nor belongs to a followed one.
// Most packets are, and the rest of their sightings would cost as much again.
static __always_inline bool is_routine(const struct sighting *s, __u8 place)
{
	if (s->tuple.protocol != IPPROTO_TCP || s->flags == SYN || s->kind == REJECTED)
		return false;
	return !may_be_request(s, place) && !may_be_followed(s);
}

// see handles a packet in one of the node's namespaces. Only a dropped packet comes with its device.
static __always_inline int see(const struct sk_buff *skb, const struct net_device *dev, struct sighting *s, __u8 place)
{
	bool received = s->kind == RECEIVED, framed = s->kind != DROPPED;
	struct cursor c = cursor_at(skb, received);
	const __u8 *frame = c.at - ETH_HLEN;
	if (!read_packet(&c, s, place == HOST) || (framed && is_routine(s, place)))
		return 0;
	if (framed)
		dev = BPF_CORE_READ(skb, dev);
	// Switches flood some frames to all machines.
	if (place == HOST && (received || !framed) && BPF_CORE_READ_BITFIELD_PROBED(skb, pkt_type) == PACKET_OTHERHOST &&
	    !bpf_map_lookup_elem(&on_lan, s->tuple.dst)) {
		if (s->peer[3])
			return 0;
		s->notes |= STRAY;
	}
	s->at = bpf_ktime_get_ns();
	bpf_core_read(s->device, sizeof(s->device), &dev->name);
	if (framed && BPF_CORE_READ(dev, type) == ARPHRD_ETHER)
		bpf_probe_read_kernel(s->mac, ETH_ALEN, received ? frame + ETH_ALEN : frame);
	return follow(s, may_begin(skb, &c, s, place));
}

static __always_inline bool is_ip(const struct sk_buff *skb)
{
	return skb->protocol == bpf_htons(ETH_P_IP) || skb->protocol == bpf_htons(ETH_P_IPV6);
}

static __always_inline int tap(const struct sk_buff *skb, __u8 kind)
{
	__u32 netns = skb->dev->nd_net.net->ns.inum;
	__u8 place = place_of(netns);
	count_run(place ? BULK : FOREIGN);
	if (!place || !is_ip(skb))
		return 0;
	struct sighting s = {.netns = netns, .kind = kind};
	see(skb, NULL, &s, place);
	if (s.flags & SYN || (s.length && s.length < SHORT))
		count_run(MESSAGE - BULK);
	return 0;
}

SEC("tp_btf/netif_receive_skb")
int shoal_received(__u64 *args)
{
	return tap((void *)args[0], RECEIVED);
}

// This tracepoint comes after the device's queue and filters.
SEC("tp_btf/net_dev_start_xmit")
int shoal_sent(__u64 *args)
{
	return tap((void *)args[0], SENT);
}

SEC("tp_btf/kfree_skb")
int shoal_dropped(__u64 *args)
{
	const struct sk_buff *skb = (void *)args[0];
	__u32 reason = 0;
	if (has_reasons)
		reason = args[2];
	if (!is_ip(skb))
		return 0;
	// TCP and UDP discard many packets that have arrived well.
	bool delivered = BPF_CORE_READ(skb, data) - BPF_CORE_READ(skb, head) > skb->network_header;
	if (delivered && !tapped && !is_grave[reason & 255])
		return 0;
	if (BPF_CORE_READ(skb, sk, __sk_common.skc_family) == AF_PACKET) // a copy, as for tcpdump
		return 0;
	// A packet has no device before it is sent, and after it has reached a socket. One that has just entered a tunnel
	// still has that device, although the host routes it.
	const struct net_device *dev = BPF_CORE_READ(skb, dev), *routed = route_device(skb);
	__u32 netns = BPF_CORE_READ(dev, nd_net.net, ns.inum), router = BPF_CORE_READ(routed, nd_net.net, ns.inum);
	if (router != netns && place_of(router)) {
		dev = routed;
		netns = router;
	}
	if (!netns)
		netns = BPF_CORE_READ(skb, sk, __sk_common.skc_net.net, ns.inum);
	__u8 place = place_of(netns);
	if (!place)
		return 0;
	struct sighting s = {.netns = netns, .kind = DROPPED, .reason = reason, .notes = delivered ? DELIVERED : 0};
	bpf_probe_read_kernel(&s.location, sizeof(s.location), &args[1]);
	return see(skb, dev, &s, place);
}

// at_socket handles a packet that a socket sends again, or can't send. ends is the socket, or its request for a connection.
static __always_inline int at_socket(const struct sock *sk, const struct sock_common *ends, struct sighting *s)
{
	s->netns = BPF_CORE_READ(sk, __sk_common.skc_net.net, ns.inum);
	__u8 place = place_of(s->netns);
	if (!place || (place == HOST && BPF_CORE_READ(sk, sk_uid.val) != proxy_user && !is_published(BPF_CORE_READ(ends, skc_num))))
		return 0;
	if (BPF_CORE_READ(sk, sk_max_ack_backlog)) // an accepted socket inherits it
		s->notes = BACK;
	else if (place == HOST)
		s->notes = BY_PROXY;
	if (bpf_core_field_exists(ends->skc_v6_daddr) && BPF_CORE_READ(ends, skc_family) == AF_INET6) {
		bpf_core_read(s->tuple.src, 16, &ends->skc_v6_rcv_saddr);
		bpf_core_read(s->tuple.dst, 16, &ends->skc_v6_daddr);
	} else {
		map4(s->tuple.src, BPF_CORE_READ(ends, skc_rcv_saddr));
		map4(s->tuple.dst, BPF_CORE_READ(ends, skc_daddr));
	}
	s->tuple.src_port = BPF_CORE_READ(ends, skc_num);
	s->tuple.dst_port = bpf_ntohs(BPF_CORE_READ(ends, skc_dport));
	s->tuple.protocol = IPPROTO_TCP;
	s->at = bpf_ktime_get_ns();
	return follow(s, true);
}

// argument returns a pointer as a number, so that it can stand for any type.
static __always_inline void *argument(const __u64 *arg)
{
	void *p = NULL;
	bpf_probe_read_kernel(&p, sizeof(p), arg);
	return p;
}

SEC("tp_btf/tcp_retransmit_skb")
int shoal_repeated(__u64 *args)
{
	const struct sock *sk = argument(&args[0]);
	const struct tcp_sock *tcp = (void *)sk;
	const struct inet_connection_sock *timers = (void *)sk;
	struct sighting s = {.kind = REPEATED, .seq = BPF_CORE_READ(tcp, snd_una), .flags = SYN};
	if (BPF_CORE_READ(sk, __sk_common.skc_state) != TCP_SYN_SENT) {
		__u32 open = BPF_CORE_READ(tcp, snd_nxt) - s.seq, most = BPF_CORE_READ(tcp, mss_cache);
		if (!BPF_CORE_READ(timers, icsk_retransmits) || open <= 1) // no timer has run out, or only a FIN is left
			return 0;
		s.flags = ACK;
		s.ack = BPF_CORE_READ(tcp, rcv_nxt);
		s.length = open < most ? open : most;
	}
	return at_socket(sk, (void *)sk, &s);
}

SEC("tp_btf/tcp_retransmit_synack")
int shoal_reanswer(__u64 *args)
{
	const struct tcp_request_sock *request = argument(&args[1]);
	struct sighting s = {.kind = REPEATED, .seq = BPF_CORE_READ(request, snt_isn), .ack = BPF_CORE_READ(request, rcv_nxt), .flags = SYN | ACK};
	return tapped ? 0 : at_socket(argument(&args[0]), (void *)request, &s);
}

// A connection that finds no free port ends before it has a packet. This program is a part of the tap.
SEC("tp_btf/inet_sock_set_state")
int shoal_unsent(__u64 *args)
{
	if ((int)args[1] != TCP_SYN_SENT || (int)args[2] != TCP_CLOSE)
		return 0;
	const struct sock *sk = argument(&args[0]);
	const struct tcp_sock *tcp = (void *)sk;
	if (BPF_CORE_READ(sk, sk_protocol) != IPPROTO_TCP || BPF_CORE_READ(tcp, write_seq))
		return 0;
	struct sighting s = {.kind = DROPPED, .reason = NO_FREE_PORT, .seq = bpf_get_prandom_u32(), .flags = SYN};
	return at_socket(sk, (void *)sk, &s);
}

__u64 suspect_at; // when a socket has last ended without a reply

// Some failures have no drop and no repetition. A socket that has sent a request and got no reply asks for the tap.
SEC("tp_btf/tcp_destroy_sock")
int shoal_ended(__u64 *args)
{
	struct sock *sk = (void *)args[0];
	if (tapped || !place_of(sk->__sk_common.skc_net.net->ns.inum))
		return 0;
	const struct tcp_sock *tcp = bpf_skc_to_tcp_sock(sk);
	if (!tcp || tcp->bytes_received > 1 || !tcp->bytes_sent || tcp->bytes_sent > MAX_REQUEST || sk->sk_max_ack_backlog)
		return 0;
	suspect_at = bpf_ktime_get_ns();
	return 0;
}
