package onleader

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	lookUpEvery   = 5 * time.Second
	lookUpTimeout = 12 * time.Second // a resolver tries the next name server after 5 s
)

// answer is the result of a lookup.
type answer struct {
	addrs []netip.Addr // sorted
	why   string       // it failed
}

// names looks host names up again and again. One goroutine at a time may call want.
type names struct {
	lookUp  func(context.Context, string) ([]netip.Addr, error)
	changed func()
	running map[string]context.CancelFunc
	wg      sync.WaitGroup

	mu      sync.Mutex
	answers map[string]answer
}

func newNames(lookUp func(context.Context, string) ([]netip.Addr, error), changed func()) *names {
	return &names{lookUp: lookUp, changed: changed, running: map[string]context.CancelFunc{}, answers: map[string]answer{}}
}

// want sets the hosts to look up until ctx ends.
func (n *names) want(ctx context.Context, hosts map[string]bool) {
	for host, stop := range n.running {
		if !hosts[host] {
			stop()
			delete(n.running, host)
			n.mu.Lock()
			delete(n.answers, host)
			n.mu.Unlock()
		}
	}
	for host := range hosts {
		if n.running[host] == nil {
			following, stop := context.WithCancel(ctx)
			n.running[host] = stop
			n.wg.Go(func() { n.follow(following, host) })
		}
	}
}

// wait returns when all lookups have ended with their context.
func (n *names) wait() { n.wg.Wait() }

func (n *names) follow(ctx context.Context, host string) {
	for wait := time.Duration(0); sleep.For(ctx, wait); wait = lookUpEvery {
		try, cancel := context.WithTimeout(ctx, lookUpTimeout)
		addrs, err := n.lookUp(try, host)
		cancel()
		n.mu.Lock()
		if ctx.Err() == nil {
			n.answers[host] = answerOf(addrs, err)
		}
		n.mu.Unlock()
		n.changed()
	}
}

// answerOf keeps the reason of a failure free of ports, because each new reason is stored.
func answerOf(addrs []netip.Addr, err error) answer {
	switch e, ok := errors.AsType[*net.DNSError](err); {
	case ok && e.IsNotFound, err == nil && len(addrs) == 0:
		return answer{why: "no such host"}
	case ok && e.IsTimeout:
		return answer{why: "the lookup timed out"}
	case err != nil:
		return answer{why: "the name server failed, or is unreachable"}
	}
	var out answer
	for _, a := range addrs {
		out.addrs = append(out.addrs, a.Unmap())
	}
	slices.SortFunc(out.addrs, netip.Addr.Compare)
	out.addrs = slices.Compact(out.addrs)
	return out
}

// answer returns the last result for a host, or false if there is none yet.
func (n *names) answer(host string) (answer, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	a, ok := n.answers[host]
	return a, ok
}
