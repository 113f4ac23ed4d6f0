package process

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
)

// writer creates a single writer whose program outlives its stop signal.
func (f *fixture) writer(lease time.Duration) runtime.Task {
	t := f.task("sh", "-c", "trap 'echo signalled' TERM; echo up; while :; do sleep 0.02; done")
	t.Spec.SingleWriter, t.Spec.WriterLease = true, lease
	return f.create(t)
}

// leased starts a single writer, and returns the time from which its lease counts.
func (f *fixture) leased(t runtime.Task) time.Duration {
	f.t.Helper()
	from := runtime.Uptime()
	if err := errors.Join(f.RenewLease(f.ctx(), t.ID, from), f.Start(f.ctx(), t.ID)); err != nil {
		f.t.Fatal(err)
	}
	return from
}

func TestWriterNeedsLease(t *testing.T) {
	f := setup(t)
	task := f.writer(time.Minute)
	for _, from := range []time.Duration{0, runtime.Uptime() - time.Minute, runtime.Uptime() + time.Hour} {
		if err := f.RenewLease(f.ctx(), task.ID, from); err == nil {
			t.Errorf("a lease counts from %s, at %s", from, runtime.Uptime())
		}
	}
	if err := f.Start(f.ctx(), task.ID); err == nil || !strings.Contains(err.Error(), "without a lease") {
		t.Errorf("start: %v", err)
	}
	if f.exited(task); f.output(task) != "" {
		t.Errorf("the program has run: %s", f.output(task))
	}
}

func TestShimEndsWriter(t *testing.T) {
	f := setup(t)
	task := f.writer(2 * time.Second)
	from := f.leased(task)
	for first := from; from < first+3*time.Second; time.Sleep(100 * time.Millisecond) { // longer than the lease
		f.restart()
		from = runtime.Uptime()
		if err := f.RenewLease(f.ctx(), task.ID, from); err != nil {
			t.Fatal(err)
		}
	}
	f.eventually("the stop signal", func() bool { return strings.Contains(f.output(task), "signalled") })
	if err := f.RenewLease(f.ctx(), task.ID, runtime.Uptime()); !errors.Is(err, runtime.ErrLeaseOver) {
		t.Errorf("a late renewal: %v", err)
	}
	st := f.exited(task)
	if ran := runtime.Uptime() - from; st.Cause.Code != cause.LeaseOver || st.ExitCode != 137 || ran < task.Spec.Lease().KillAfter() {
		t.Errorf("%s after the renewal: %+v", ran, st)
	}
}

func TestKernelEndsWriterOfStoppedShim(t *testing.T) {
	f := setup(t)
	task := f.writer(2 * time.Second)
	f.leased(task)
	program := f.status(task).PID
	if err := syscall.Kill(f.tasks[task.ID].shim.Pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	f.eventually("the program's end", func() bool { return syscall.Kill(program, 0) != nil })
}
