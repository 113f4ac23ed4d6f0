// The kernel's structures, as far as the programs read them. The loader finds each field in the running kernel.
#pragma once

#include <stdbool.h>
#include <linux/types.h>

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)

struct ns_common {
	unsigned int inum;
};

struct net {
	struct ns_common ns;
};

typedef struct {
	struct net *net;
} possible_net_t;

struct net_device {
	char name[16];
	unsigned short type;
	possible_net_t nd_net;
};

struct dst_entry {
	struct net_device *dev;
};

struct in6_addr {
	__u32 words[4];
};

struct sock_common {
	__be32 skc_daddr, skc_rcv_saddr;
	__be16 skc_dport;
	__u16 skc_num;
	unsigned short skc_family;
	unsigned char skc_state;
	possible_net_t skc_net;
	struct in6_addr skc_v6_daddr, skc_v6_rcv_saddr;
};

typedef struct {
	__u32 val;
} kuid_t;

struct sock {
	struct sock_common __sk_common;
	__u32 sk_max_ack_backlog;
	__u16 sk_protocol;
	kuid_t sk_uid;
};

struct inet_connection_sock {
	__u8 icsk_retransmits;
};

struct tcp_sock {
	__u32 snd_una, snd_nxt, rcv_nxt, mss_cache, write_seq;
	__u64 bytes_received, bytes_sent;
};

struct tcp_request_sock {
	__u32 snt_isn, rcv_nxt;
};

struct sk_buff {
	struct net_device *dev;
	struct sock *sk;
	unsigned long _skb_refdst;
	unsigned int len, data_len, tail;
	__be16 protocol;
	__u8 pkt_type : 3;
	__u16 network_header, mac_header;
	unsigned char *head, *data;
};

#pragma clang attribute pop

#define AF_INET6 10
#define AF_PACKET 17
#define PACKET_OTHERHOST 3
#define ARPHRD_ETHER 1
#define TCP_SYN_SENT 2
#define TCP_CLOSE 7
