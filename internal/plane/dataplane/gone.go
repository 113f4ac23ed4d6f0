package dataplane

import (
	"context"
	"net/netip"
	"sync"
)

// goneVIPs collects removed virtual IPs while those before them are handled. That reads the sockets of each task,
// which costs as much for one address as for a thousand.
type goneVIPs struct {
	wake chan struct{}

	mu      sync.Mutex
	waiting map[string][]netip.Addr // by network ID
}

func newGoneVIPs() *goneVIPs {
	return &goneVIPs{wake: make(chan struct{}, 1), waiting: map[string][]netip.Addr{}}
}

func (g *goneVIPs) add(vips map[string][]netip.Addr) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for network, addrs := range vips {
		if len(g.waiting) == 0 {
			g.wake <- struct{}{} // there is room: run has taken the last signal before it emptied the map
		}
		g.waiting[network] = append(g.waiting[network], addrs...)
	}
}

// run calls handle with all that is waiting, until ctx ends.
func (g *goneVIPs) run(ctx context.Context, handle func(context.Context, map[string][]netip.Addr)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
		}
		g.mu.Lock()
		vips := g.waiting
		g.waiting = map[string][]netip.Addr{}
		g.mu.Unlock()
		handle(ctx, vips)
	}
}
