package runner

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// hostsLine is what a hosts file says of its task.
type hostsLine struct {
	name  string
	addrs []netip.Addr
}

func (r *runner) checkpoint() {
	if r.cfg.Checkpoint != nil {
		r.cfg.Checkpoint()
	}
}

// detachRetry is the wait between tries to take a task off a network.
const detachRetry = time.Second

// lastRequests is how long a task keeps a network after the last new connection there.
const lastRequests = 500 * time.Millisecond

// detach takes the task off the networks that it is leaving, while it runs: no
// new connections first, then the interface, which is rewire's part. It returns
// false when that came to nothing because the task is to end, or ctx did.
func (r *runner) detach(ctx context.Context) bool {
	r.mu.Lock()
	leaving := uint64(0)
	for _, a := range r.task.Attachments {
		leaving = max(leaving, a.Leaving)
	}
	t, done, served := r.task, leaving <= r.detached, r.serves() || r.joining()
	r.mu.Unlock()
	if done {
		return true
	}
	if served { // its published ports and its own connections move to the other networks, which must be ready
		r.node.Publish()
		if err := r.whileWanted(ctx, takeTimeout, func(ctx context.Context) error {
			return cmp.Or(r.node.Wired(ctx, t), r.node.Settled(ctx))
		}); err != nil && ctx.Err() == nil && r.unwanted() == "" {
			r.log.Warn("disconnecting a replica before every node reaches it on its other networks", "task", t.Name, "error", err)
		}
	}
	r.set(func() {
		r.yielded = leaving
		r.resolveAs(t)
	})
	err := r.whileWanted(ctx, DrainTimeout, r.node.Settled)
	if err == nil && served {
		r.waitUnless(ctx, lastRequests+r.cfg.lastArrivals())
	}
	if ctx.Err() != nil || r.unwanted() != "" {
		return false
	}
	if err != nil {
		r.log.Warn("disconnecting a task before every node confirmed draining it", "task", r.name(), "error", err)
	}
	r.mu.Lock()
	var addrs []netip.Addr
	for _, a := range r.task.Attachments {
		if a.Leaving > r.detached && a.Leaving <= leaving {
			addrs = append(addrs, a.Addrs...)
		}
	}
	r.mu.Unlock()
	// Who is connected over it would wait for hours, on either side.
	if err := r.rt.Reset(ctx, r.id, addrs); errors.Is(err, errors.ErrUnsupported) {
		r.log.Warn("can't reset a disconnected task's connections; they hang until they time out", "task", r.name(), "error", err)
	} else if err != nil && !errors.Is(err, runtime.ErrNotFound) {
		r.log.Error("failed to reset a disconnected task's connections", "task", r.name(), "error", err)
	}
	r.set(func() { r.detached = leaving })
	return true
}

// rewire waits until a running task's interfaces are as its networks, which come
// and go, want them, and tells the managers: they free the addresses of those
// that it left, and who connected it to another may use that. It returns false
// when that came to nothing because the task is to end, or has ended, or is to
// leave another, or ctx ended.
func (r *runner) rewire(ctx context.Context) bool {
	for {
		r.mu.Lock()
		t, told, target := r.task, r.status.Wired, r.detached
		var on []netip.Addr
		for _, a := range withoutIPv6(t.Spec, t.Attachments) {
			if a.Leaving > r.detached {
				r.mu.Unlock()
				return false
			}
			if a.Leaving == 0 {
				target = max(target, a.Joined)
				on = append(on, a.Addrs...)
			}
		}
		joins, netns := target > r.detached, r.sandbox != nil
		if told >= target && r.joining() { // it got the network while it started
			r.resolveAs(t)
		}
		r.mu.Unlock()
		// The task's own name stands for the addresses that it has now, and for
		// what the user wants it to.
		for _, h := range t.Spec.ExtraHosts {
			if name, addr, err := spec.ParseExtraHost(h); err == nil && name == hostname(t) {
				if !addr.IsValid() {
					addr = r.cfg.HostAddr
				}
				on = append(on, addr)
			}
		}
		if netns {
			r.writeHosts(ctx, t, on)
		}
		if told >= target {
			return true
		}
		r.lookAtBackend(ctx)
		// Before settled asks who has it: assign, which publishes too, may come later.
		r.node.Publish()
		err := r.whileWanted(ctx, wireSlowly, func(ctx context.Context) error { return r.node.Wired(ctx, t) })
		if err == nil && joins {
			r.checkpoint()
			r.set(func() { r.resolveAs(t) })
			r.noteWired(target, false)
			// Whoever connected it expects it to be found.
			if err := r.whileWanted(ctx, r.cfg.routeWait(), r.told); err != nil {
				r.log.Debug("connected a task before every node confirmed its route", "task", t.Name, "missing", err)
			}
		}
		if err == nil && !joins && t.Service != "" {
			_ = r.whileWanted(ctx, r.cfg.routeWait(), r.node.Settled) // the other nodes keep its name while they have its endpoint
		}
		if err == nil {
			r.set(func() { r.status.Wired = max(r.status.Wired, target) })
			continue // there may be more by now
		}
		st, serr := r.programState(ctx)
		if ctx.Err() != nil || r.unwanted() != "" || serr != nil || st.State != runtime.Running {
			return false
		}
		r.log.Error("can't change a task's networks; retrying", "task", t.Name, "error", err)
		r.waitUnless(ctx, detachRetry)
	}
}
