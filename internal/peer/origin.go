package peer

import (
	"context"
	"net"
	"net/netip"
	"time"
)

type originKey struct{}

// WithOrigin returns a context in which TCP connections to other nodes start at an address. Without a valid one, the
// kernel chooses. Agents that share a network namespace need it, so that a firewall can tell their connections apart.
func WithOrigin(ctx context.Context, from netip.Addr) context.Context {
	if !from.IsValid() {
		return ctx
	}
	return context.WithValue(ctx, originKey{}, from)
}

// Dialer returns a dialer for TCP that starts at the address of [WithOrigin]. A timeout of 0 sets no limit.
func Dialer(ctx context.Context, timeout time.Duration) *net.Dialer {
	d := &net.Dialer{Timeout: timeout}
	if from, ok := ctx.Value(originKey{}).(netip.Addr); ok {
		d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
	}
	return d
}
