// Balancing virtual IPs in connect(2). See "Sockets" in doc.go. These programs see the sockets of the
// whole machine, and change only those in the namespaces of callers.

#include "servers.h"

#include <linux/in.h>
#include <asm/socket.h>
#include <bpf/bpf_core_read.h>
#include <bpf/bpf_endian.h>

char __license[] SEC("license") = "GPL";

#define PROCEED 1

// caller_key is a subnet as seen from a task.
struct caller_key {
	__u32 bits;    // of what follows
	__u32 task[2]; // cookie of its namespace
	__be32 subnet;
};

struct caller {
	__u32 vni;
	__be32 own; // the virtual IP of the task's own service
};

struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 1 << 20);
	__type(key, struct caller_key);
	__type(value, struct caller);
} callers SEC(".maps");

// The kernel's structure, as far as it is read. It has this field only with CONFIG_MPTCP.
struct tcp_sock {
	bool is_mptcp;
} __attribute__((preserve_access_index));

static __always_inline bool has_option(struct bpf_sock_addr *ctx, int option)
{
	int on = 0;
	return !bpf_getsockopt(ctx, SOL_SOCKET, option, &on, sizeof(on)) && on;
}

// needs_vip tells whether a socket has to be connected to the virtual IP itself. Another socket with
// the same port may want a connection to the replica, and the kernel allows only one. A subflow of MPTCP
// isn't the socket whose peer the program asks for.
static __always_inline bool needs_vip(struct bpf_sock_addr *ctx)
{
	struct bpf_sock *sk = ctx->sk;
	if (sk->src_port || has_option(ctx, SO_REUSEADDR) || has_option(ctx, SO_REUSEPORT))
		return true;
	const struct tcp_sock *tcp = bpf_skc_to_tcp_sock(sk);
	return tcp && bpf_core_field_exists(tcp->is_mptcp) && BPF_CORE_READ_BITFIELD(tcp, is_mptcp);
}

// balance returns the address to connect to instead of dst.
static __always_inline __be32 balance(struct bpf_sock_addr *ctx, __be32 dst)
{
	__u64 task = bpf_get_netns_cookie(ctx);
	struct caller_key key = {96, {task >> 32, task}, dst};
	const struct caller *c = bpf_map_lookup_elem(&callers, &key);
	if (!c)
		return dst;
	struct call call = {{c->vni, dst}};
	if (dst != c->own && !needs_vip(ctx))
		call.replica = pick(&call.server);
	struct call *kept = bpf_sk_storage_get(&calls, ctx->sk, NULL, call.replica ? BPF_SK_STORAGE_GET_F_CREATE : 0);
	if (!kept)
		return dst;
	*kept = call; // also without a replica: the socket may have been connected before
	return call.replica ?: dst;
}

// called returns the address that a socket was asked to connect to.
static __always_inline __be32 called(struct bpf_sock_addr *ctx, __be32 peer)
{
	const struct call *c = bpf_sk_storage_get(&calls, ctx->sk, NULL, 0);
	return c && c->replica == peer ? c->server.vip : peer;
}

// is_mapped tells whether an IPv6 socket uses IPv4 (RFC 4291, section 2.5.5.2), as Java's do.
static __always_inline bool is_mapped(const struct bpf_sock_addr *ctx)
{
	return !ctx->user_ip6[0] && !ctx->user_ip6[1] && ctx->user_ip6[2] == bpf_htonl(0xffff);
}

SEC("cgroup/connect4")
int shoal_connect4(struct bpf_sock_addr *ctx)
{
	if (ctx->protocol == IPPROTO_TCP)
		ctx->user_ip4 = balance(ctx, ctx->user_ip4);
	return PROCEED;
}

SEC("cgroup/connect6")
int shoal_connect6(struct bpf_sock_addr *ctx)
{
	if (ctx->protocol == IPPROTO_TCP && is_mapped(ctx))
		ctx->user_ip6[3] = balance(ctx, ctx->user_ip6[3]);
	return PROCEED;
}

SEC("cgroup/getpeername4")
int shoal_peer4(struct bpf_sock_addr *ctx)
{
	ctx->user_ip4 = called(ctx, ctx->user_ip4);
	return PROCEED;
}

SEC("cgroup/getpeername6")
int shoal_peer6(struct bpf_sock_addr *ctx)
{
	if (is_mapped(ctx))
		ctx->user_ip6[3] = called(ctx, ctx->user_ip6[3]);
	return PROCEED;
}
