package sim

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
)

// leased ends single writers when their leases run out, as their shims would. It outlasts the machine's agent.
type leased struct {
	*programs

	timing sync.Mutex
	timers map[chan struct{}]*time.Timer // by the run's task.ended
}

// RenewLease implements runtime.Leaser.
func (l *leased) RenewLease(_ context.Context, id string, from time.Duration) error {
	t, err := l.get(id)
	if err != nil {
		return err
	}
	lease := t.Spec.Lease()
	left := from + lease.StopAfter() - runtime.Uptime()
	l.timing.Lock()
	defer l.timing.Unlock()
	if timer := l.timers[t.ended]; timer != nil && !timer.Stop() {
		return runtime.ErrLeaseOver
	}
	l.timers[t.ended] = time.AfterFunc(left, func() {
		runs := false
		l.change(id, func(now *task) {
			if runs = now.ended == t.ended && now.status.State == runtime.Running; runs {
				now.status.Err, now.status.Cause = runtime.ErrLeaseOver.Error(), cause.New(cause.LeaseOver)
			}
		})
		if runs {
			_ = l.Stop(context.Background(), id, "SIGTERM", lease.KillAfter()-lease.StopAfter()) // can't fail
		}
	})
	return nil
}

// Start refuses a single writer that has got no lease.
func (l *leased) Start(ctx context.Context, id string) error {
	t, err := l.get(id)
	l.timing.Lock()
	timer := l.timers[t.ended]
	l.timing.Unlock()
	if err == nil && t.Spec.SingleWriter && timer == nil {
		return errors.New("a single writer can't start without a lease")
	}
	return l.programs.Start(ctx, id)
}
