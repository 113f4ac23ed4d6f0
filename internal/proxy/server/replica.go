package server

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxIdle  = 1024             // connections to one address of a replica
	idleTime = 30 * time.Second // until an unused connection is closed
	// freshTime is how long a connection may have been idle for a request that can't be repeated. Servers close idle
	// connections after 2 s or more, and such a request must not meet that moment.
	freshTime = time.Second
)

// keepAlive finds a replica's dead machine while no agent reports it.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 5}

// replica has the connections to a task.
type replica struct {
	task    string
	active  atomic.Int64 // requests
	streams atomic.Int64 // those of them that may last long

	mu    sync.Mutex
	keep  bool // connections are kept for the next request
	lost  bool
	open  map[*conn]bool
	idle  map[netip.AddrPort][]*conn // oldest first
	sweep *time.Timer                // runs while there are idle connections
	grpc  *http.Transport
}

// busy reports whether the replica has requests that are expected to end soon.
func (r *replica) busy() bool { return r.active.Load() > r.streams.Load() }

// dial opens a connection.
func (r *replica) dial(ctx context.Context, addr netip.AddrPort, patience time.Duration) (*conn, error) {
	d := net.Dialer{Timeout: patience, KeepAliveConfig: keepAlive}
	tcp, err := d.DialTCP(ctx, "tcp", netip.AddrPort{}, addr)
	if err != nil {
		return nil, unsentError{err}
	}
	c, err := newConn(tcp, r, addr)
	if err != nil {
		tcp.Close()
		return nil, unsentError{err}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lost {
		tcp.Close()
		return nil, unsentError{errLost}
	}
	if r.open == nil {
		r.open, r.idle = map[*conn]bool{}, map[netip.AddrPort][]*conn{}
	}
	r.open[c] = true
	return c, nil
}

// take returns a kept connection that was last used after a time, or nil.
func (r *replica) take(addr netip.AddrPort, after time.Time) *conn {
	for {
		r.mu.Lock()
		idle := r.idle[addr]
		n := len(idle) - 1
		if n < 0 || idle[n].used.Before(after) {
			r.mu.Unlock()
			return nil
		}
		c := idle[n]
		idle[n], r.idle[addr] = nil, idle[:n]
		r.mu.Unlock()
		if c.quiet() {
			return c
		}
		c.Close()
	}
}

// put keeps a connection for the next request, or closes it.
func (r *replica) put(c *conn) {
	c.used = time.Now()
	r.mu.Lock()
	keep := r.keep && len(r.idle[c.addr]) < maxIdle
	if keep {
		r.idle[c.addr] = append(r.idle[c.addr], c)
		r.armSweep()
	}
	r.mu.Unlock()
	if !keep {
		c.Close()
	}
}

// armSweep has old idle connections closed soon. r.mu is held.
func (r *replica) armSweep() {
	if r.sweep == nil {
		r.sweep = time.AfterFunc(idleTime/4, func() { r.closeIdle(time.Now().Add(-idleTime)) })
	}
}

// closeIdle closes the idle connections that were last used before a time.
func (r *replica) closeIdle(before time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sweep != nil {
		r.sweep.Stop()
		r.sweep = nil
	}
	for addr, idle := range r.idle {
		r.idle[addr] = slices.DeleteFunc(idle, func(c *conn) bool {
			if c.used.After(before) {
				return false
			}
			delete(r.open, c)
			c.tcp.Close()
			return true
		})
		if len(r.idle[addr]) == 0 {
			delete(r.idle, addr)
		} else {
			r.armSweep()
		}
	}
}

// keepConns sets whether connections are kept. A draining replica has none kept, because some servers wait for them
// before they exit.
func (r *replica) keepConns(keep bool) {
	r.mu.Lock()
	r.keep = keep
	grpc := r.grpc
	r.mu.Unlock()
	if keep {
		return
	}
	r.closeIdle(time.Now())
	if grpc != nil {
		grpc.CloseIdleConnections()
	}
}

// lose ends all requests to a replica whose task has ended, or whose node is dead.
func (r *replica) lose() {
	r.keepConns(false)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lost = true
	for c := range r.open {
		c.lose()
	}
}
