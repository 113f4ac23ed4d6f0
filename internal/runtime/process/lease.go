package process

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/process/internal/lease"
	"github.com/shoalnet/shoal/spec"
)

// ---- in the shim ----

// openLease prepares the lease of a single writer.
func (s *shim) openLease() (err error) {
	if !s.task.Spec.SingleWriter {
		return nil
	}
	sig, err := spec.ParseSignal(s.task.Spec.StopSignal)
	if err != nil || s.task.Spec.StopSignal == "" {
		sig = syscall.SIGTERM
	}
	s.lease, err = lease.New(s.task.Spec.Lease(), func() { s.signal(sig) })
	return err
}

// admit puts a container under the lease, before its program runs.
func (s *shim) admit(pid int) error {
	if s.foreign == nil || s.lease == nil {
		return errors.New("the task is no container of a single writer")
	}
	if err := s.lease.Admit(pid); err != nil {
		return err
	}
	guard, err := lease.StartGuard(pid)
	if err == nil {
		s.guard.Swap(guard).Dismiss() // of an earlier try
	}
	return err
}

// closeLease ends the lease after the program's end. It reports whether the lease has ended the program.
func (s *shim) closeLease() bool {
	struck := s.lease.Close()
	s.guard.Swap(nil).Dismiss()
	return struck
}

// ---- in the agent ----

// RenewLease implements runtime.Leaser.
func (r *Runtime) RenewLease(ctx context.Context, id string, from time.Duration) error {
	if _, err := r.Status(ctx, id); err != nil {
		return err
	}
	timeout := callTimeout
	if end, ok := ctx.Deadline(); ok {
		timeout = max(min(timeout, time.Until(end)), time.Millisecond)
	}
	return r.callLease(id, request{Op: "lease", From: from}, timeout)
}

func (r *Runtime) callLease(id string, req request, timeout time.Duration) error {
	resp, _, err := r.call(id, req, timeout)
	if resp.LeaseOver {
		return runtime.ErrLeaseOver
	}
	return err
}

var _ runtime.Leaser = (*Runtime)(nil)
