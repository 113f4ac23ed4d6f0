package engine

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// The Engine asks for an address before it names the container, and before anything can be
// attached. So the leader offers an address, and allocates it when the container joins.

// optNetwork is the option of a network, and of its addresses, that names Shoal's network.
const optNetwork = "net"

type poolRequest struct {
	Pool    string
	V6      bool
	Options map[string]string
}

func (e *Engine) requestPool(_ context.Context, r poolRequest) (any, error) {
	p, err := netip.ParsePrefix(r.Pool)
	if err != nil || r.Options[optNetwork] == "" {
		return nil, errMakeNetwork
	}
	return map[string]string{"PoolID": r.Options[optNetwork] + "/" + p.String(), "Pool": p.String()}, nil
}

var errMakeNetwork = errors.New("create Shoal's networks with 'shoal net create NAME': they appear in Docker by themselves")

type addressRequest struct {
	PoolID  string
	Address string
	Options map[string]string
}

func (e *Engine) requestAddress(ctx context.Context, r addressRequest) (any, error) {
	id, subnet, _ := strings.Cut(r.PoolID, "/")
	p, err := netip.ParsePrefix(subnet)
	if err != nil {
		return nil, fmt.Errorf("pool %q is unknown", r.PoolID)
	}
	var a netip.Addr
	if r.Address != "" { // that of the gateway, or of docker run --ip
		if a, err = netip.ParseAddr(r.Address); err != nil {
			return nil, err
		}
	} else if a, err = e.choose(ctx, id, p); err != nil {
		return nil, err
	}
	return map[string]string{"Address": netip.PrefixFrom(a, p.Bits()).String()}, nil
}

// choose returns an address of a network that nobody has.
func (e *Engine) choose(ctx context.Context, id string, p netip.Prefix) (netip.Addr, error) {
	node, err := e.node(ctx)
	if err != nil {
		return netip.Addr{}, err
	}
	addr, err := node.Offer(ctx, id, p.String())
	if err != nil {
		return netip.Addr{}, err
	}
	if addr == "" {
		return netip.Addr{}, fmt.Errorf("no free address in %s: remove containers or tasks, or use a network with a larger subnet", p)
	}
	return netip.ParseAddr(addr)
}
