package liveness

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

const (
	lookInterval = 250 * time.Millisecond // between looks at a machine, and for its answer
	lookMisses   = 6                      // in a row, until it counts as dead
	maxLooks     = 256                    // machines that are looked at at a time, until they respond
	lookRest     = 6 * time.Second        // at most, between looks at a machine that responds
)

// machines tells dead nodes from those whose agent is only away. The leader of a large cluster
// gossips with few of the nodes, so it looks itself at the machines of those that don't report.
type machines struct {
	wg    sync.WaitGroup
	looks map[string]*look // by node ID
}

type look struct {
	stop   context.CancelFunc
	misses atomic.Int32
	there  atomic.Bool // at the last look
}

// liveness returns the silent nodes whose machines don't respond. It starts and ends the looks,
// and doesn't wait for them.
func (ms *machines) liveness(ctx context.Context, nodes []spec.Node, present func(context.Context, netip.AddrPort) bool, silent func(id string) bool) map[string]spec.Liveness {
	out, kept := map[string]spec.Liveness{}, map[string]*look{}
	open := 0
	for i := range nodes {
		n := &nodes[i]
		if present == nil || n.Status == spec.NodeDown || !silent(n.ID) {
			continue
		}
		l := ms.looks[n.ID]
		if l == nil || !l.there.Load() {
			if open++; open > maxLooks {
				continue
			}
		}
		if l == nil {
			l = ms.start(ctx, netip.AddrPortFrom(n.Addr, uint16(n.GossipPort)), present)
		}
		if kept[n.ID] = l; l.misses.Load() >= lookMisses {
			out[n.ID] = spec.PeerDead
		}
	}
	for id, l := range ms.looks {
		if kept[id] == nil {
			l.stop()
		}
	}
	ms.looks = kept
	return out
}

func (ms *machines) start(ctx context.Context, addr netip.AddrPort, present func(context.Context, netip.AddrPort) bool) *look {
	l := &look{}
	ctx, l.stop = context.WithCancel(ctx)
	ms.wg.Go(func() {
		rest, limit := lookMisses*lookInterval, lookTime(addr.Addr())
		for wait := time.Duration(0); sleep.For(ctx, wait); {
			began := time.Now()
			try, cancel := context.WithTimeout(ctx, limit)
			there := present(try, addr)
			cancel()
			l.there.Store(there)
			switch wait = limit - time.Since(began); {
			case there:
				l.misses.Store(0)
				wait, rest = rest, min(2*rest, lookRest)
			case wait > -lookInterval/2: // else this process was late
				l.misses.Add(1)
			}
		}
	})
	return l
}

// lookTime returns how long the machine at an address may take to answer the leader.
func lookTime(a netip.Addr) time.Duration {
	if spec.InMesh(a) {
		return 2 * lookInterval
	}
	return lookInterval
}
