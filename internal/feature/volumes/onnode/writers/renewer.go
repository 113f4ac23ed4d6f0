// Package writers renews the leases of the node's single writers, and finds services that should be one.
package writers

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

const (
	retryAfter = 250 * time.Millisecond
	// A request that hangs, as at a leader whose machine is gone, must leave time for others.
	leastPatience = time.Second
	mostPatience  = 5 * time.Second
)

// errLater means that the managers have neither granted a lease nor ended it.
var errLater = errors.New("after a recovery, a replica of the lost managers may still run")

// Managers is what a Renewer needs of the leader.
type Managers interface {
	RenewLeases(context.Context, *shoalv1.RenewLeasesRequest,
	) (*shoalv1.RenewLeasesResponse, error)
}

// Config is what a Renewer needs.
type Config struct {
	Node     string // ID
	Managers Managers
	Runtime  runtime.Leaser // nil: the node can't run single writers
	// Running returns the leases of the single writers that run or are being started, by task.
	Running func() map[string]spec.Lease
	Log     *slog.Logger
}

// Renewer gets leases from the leader, and passes them on to the tasks' shims.
type Renewer struct {
	cfg    Config
	wake   chan struct{} // size 1
	holder string        // tells this process from that of a machine with a copy of the node's disk
}

// New returns a Renewer.
func New(cfg Config) *Renewer { return &Renewer{cfg, make(chan struct{}, 1), rand.Text()} }

// Wake says that Config.Running has a new task.
func (r *Renewer) Wake() { wake.Up(r.wake) }

func patience(l spec.Lease) time.Duration {
	return min(max(2*l.RenewEvery(), leastPatience), mostPatience)
}

// Acquire tries once to get the lease of a task that is about to start. After runtime.ErrLeaseOver, no other try
// succeeds.
func (r *Renewer) Acquire(ctx context.Context, task string, l spec.Lease) error {
	if r.cfg.Runtime == nil {
		return errors.New("this node's runtime can't end a task when its lease runs out")
	}
	req := &shoalv1.RenewLeasesRequest{Starting: []string{task}, Holder: r.holder}
	resp, from, err := r.ask(ctx, l, req)
	switch {
	case err != nil:
		return err
	case slices.Contains(resp.GetOver(), task):
		return runtime.ErrLeaseOver
	case !slices.Contains(resp.GetGranted(), task):
		return errLater
	}
	return r.pass(ctx, task, l, from)
}

// ask returns the leader's answer, and the time from which its leases count.
func (r *Renewer) ask(
	ctx context.Context, l spec.Lease, req *shoalv1.RenewLeasesRequest,
) (_ *shoalv1.RenewLeasesResponse, from time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience(l))
	defer cancel()
	req.Node, from = r.cfg.Node, runtime.Uptime() // before the request, however late the answer is
	resp, err := r.cfg.Managers.RenewLeases(ctx, req)
	if err != nil {
		return nil, 0, err
	}
	return resp, from, nil
}

func (r *Renewer) pass(ctx context.Context, task string, l spec.Lease, from time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience(l))
	defer cancel()
	return r.cfg.Runtime.RenewLease(ctx, task, from)
}

// Run renews the leases of the running tasks until ctx ends.
func (r *Renewer) Run(ctx context.Context) {
	if r.cfg.Runtime == nil {
		return
	}
	failing := false
	for {
		var due <-chan time.Time
		if tasks := r.cfg.Running(); len(tasks) > 0 {
			shortest, err := r.renew(ctx, tasks)
			if due = time.After(shortest.RenewEvery()); err != nil {
				due = time.After(retryAfter)
			}
			if err != nil && !failing && ctx.Err() == nil {
				r.cfg.Log.Warn("can't renew the leases of single writers; retrying until they run out", "error", err)
			} else if err == nil && failing {
				r.cfg.Log.Info("the leases of single writers are renewed again")
			}
			failing = err != nil
		}
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		case <-due:
		}
	}
}

// renew renews leases once, and returns the shortest of them.
func (r *Renewer) renew(ctx context.Context, tasks map[string]spec.Lease) (spec.Lease, error) {
	req, shortest := &shoalv1.RenewLeasesRequest{}, spec.Lease(spec.MaxWriterLease)
	for task, l := range tasks {
		req.Running, shortest = append(req.Running, task), min(shortest, l)
	}
	resp, from, err := r.ask(ctx, shortest, req)
	if err != nil {
		return shortest, err
	}
	var wg sync.WaitGroup
	for _, task := range resp.GetGranted() {
		wg.Go(func() { // a shim that is stopped must not hold up the others
			if err := r.pass(ctx, task, shortest, from); err != nil && ctx.Err() == nil {
				r.cfg.Log.Debug("can't pass a lease on to its task", "task", task, "error", err)
			}
		})
	}
	wg.Wait()
	return shortest, nil
}
