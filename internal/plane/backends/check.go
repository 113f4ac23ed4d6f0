package backends

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	// Interval is the time between two checks of a server, unless very many nodes check it.
	Interval = time.Second
	// maxRate is how many checks a server gets in a second from all nodes together, about.
	maxRate = 50
	// A check makes tries connections that wait for timeout each, so that one lost packet fails none.
	timeout = time.Second
	tries   = 2
	// FirstVerdict is how long the first check of a server can take.
	FirstVerdict = tries*timeout + timeout/2
	// lostAfter is how long a server is silent before its open connections are given up.
	lostAfter = 10 * time.Second
)

// IntervalFor returns the time between a node's checks of a server that so many nodes check.
func IntervalFor(nodes int) time.Duration {
	return max(Interval, time.Duration(nodes/maxRate)*time.Second)
}

// Pace is when a server is checked.
type Pace struct {
	Every time.Duration
	// Spread delays the first check by a random part of Every. Very many nodes hear of a server at once.
	Spread bool
}

// Paces has the Pace of each server.
type Paces map[netip.AddrPort]Pace

// Add adds a server. Of two paces it keeps the quicker one, and of two spread ones the slower: their nodes add up.
func (p Paces) Add(at netip.AddrPort, pace Pace) {
	was, known := p[at]
	if !known || was.Spread == pace.Spread && (pace.Every < was.Every) != pace.Spread || pace.Spread && !was.Spread {
		p[at] = pace
	}
}

// Dial begins a TCP connection from the node. Closing it at once keeps the server's program from seeing it.
type Dial func(ctx context.Context, to netip.AddrPort) (net.Conn, error)

// Network is how a node reaches what is outside of the cluster. With the zero Network it checks nothing.
type Network struct {
	Dial   Dial
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// System returns the machine's own Network.
func System() Network {
	resolver := &net.Resolver{StrictErrors: true} // half an answer would remove the other half's servers
	return Network{
		Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			return (&net.Dialer{KeepAlive: -1, Control: halfOpen}).DialContext(ctx, "tcp", to.String())
		},
		Lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return resolver.LookupNetIP(ctx, "ip", host)
		},
	}
}

// Verdict is the result of a server's checks.
type Verdict struct {
	Up  bool
	Why string // it is down
	// Lost is set if the server has long been silent. One that refuses connections may still serve its open ones.
	Lost bool
	// Reached is set if the server has ever passed a check of this Checker.
	Reached bool
}

// Checker checks servers by connecting to them. It sends no data.
type Checker struct {
	dial    Dial
	changed func()
	wake    chan struct{} // size 1

	mu       sync.Mutex
	want     Paces
	verdicts map[netip.AddrPort]Verdict
}

// NewChecker returns a Checker that calls changed after each new Verdict. It checks nothing before Run.
func NewChecker(dial Dial, changed func()) *Checker {
	return &Checker{dial: dial, changed: changed, wake: make(chan struct{}, 1), verdicts: map[netip.AddrPort]Verdict{}}
}

// Want sets the servers to check. The Checker keeps the map.
func (c *Checker) Want(servers Paces) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if maps.Equal(servers, c.want) {
		return
	}
	c.want = servers
	maps.DeleteFunc(c.verdicts, func(at netip.AddrPort, _ Verdict) bool { return servers[at].Every == 0 })
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Verdict returns the last result for a server, or false if there is none.
func (c *Checker) Verdict(at netip.AddrPort) (Verdict, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.verdicts[at]
	return v, ok
}

// Forget drops a server's Verdict until its next check.
func (c *Checker) Forget(at netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.verdicts, at)
}

// Pending reports whether a Verdict is missing that is due within FirstVerdict.
func (c *Checker) Pending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for at, pace := range c.want {
		if _, known := c.verdicts[at]; !known && !pace.Spread {
			return true
		}
	}
	return false
}

// Run checks the servers until ctx ends, and returns when all checks have ended.
func (c *Checker) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	type watcher struct {
		stop   context.CancelFunc
		hasten chan struct{} // size 1
		every  time.Duration
	}
	running := map[netip.AddrPort]*watcher{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		}
		c.mu.Lock()
		want := c.want
		c.mu.Unlock()
		for at, w := range running {
			switch every := want[at].Every; {
			case every == 0:
				w.stop()
				delete(running, at)
			case every < w.every && len(w.hasten) == 0 && !want[at].Spread:
				w.hasten <- struct{}{}
			}
			w.every = want[at].Every
		}
		for at, pace := range want {
			if running[at] == nil {
				watching, stop := context.WithCancel(ctx)
				w := &watcher{stop, make(chan struct{}, 1), pace.Every}
				running[at] = w
				wg.Go(func() { c.watch(watching, at, pace, w.hasten) })
			}
		}
	}
}

func (c *Checker) interval(at netip.AddrPort) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.want[at].Every, Interval)
}

// watch checks one server until ctx ends. hasten ends a pause.
func (c *Checker) watch(ctx context.Context, at netip.AddrPort, first Pace, hasten <-chan struct{}) {
	var wait time.Duration
	if first.Spread {
		wait = rand.N(first.Every) //nolint:gosec // it only spreads load
	}
	var silent time.Time // since when nothing has answered
	for reached := false; ; wait = c.interval(at) {
		select {
		case <-ctx.Done():
			return
		case <-hasten:
		case <-time.After(wait):
		}
		began := time.Now()
		err := c.check(ctx, at)
		if ctx.Err() != nil {
			return
		}
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
			silent = time.Time{}
		} else if silent.IsZero() {
			silent = began
		}
		reached = reached || err == nil
		c.note(at, Verdict{Up: err == nil, Why: reason(err), Reached: reached, Lost: !silent.IsZero() && time.Since(silent) >= lostAfter})
	}
}

func (c *Checker) check(ctx context.Context, at netip.AddrPort) (err error) {
	for range tries {
		try, cancel := context.WithTimeout(ctx, timeout)
		var conn net.Conn
		conn, err = c.dial(try, at)
		cancel()
		if err == nil {
			_ = conn.Close() // the server has answered, whatever happens now
			return nil
		}
	}
	return err
}

func (c *Checker) note(at netip.AddrPort, v Verdict) {
	c.mu.Lock()
	was, known := c.verdicts[at]
	news := c.want[at].Every != 0 && (!known || was != v)
	if news {
		c.verdicts[at] = v
	}
	c.mu.Unlock()
	if news {
		c.changed()
	}
}

// reason returns an error without its addresses, so that it is the same in each check.
func reason(err error) string {
	if err == nil {
		return ""
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return "connection timed out"
	}
	return err.Error()
}
