package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
)

// directPoll is how often stopDirectly looks at the task's control group.
const directPoll = 50 * time.Millisecond

// stopDirectly stops a task through its control group, after its executor has failed to signal it with the error
// failed. Otherwise the task would count as ended while its program runs on, beside its successor.
//
// Only the executor can read the exit status, so the task gets that of the last signal.
func (r *Runtime) stopDirectly(ctx context.Context, id string, sig syscall.Signal, grace time.Duration, failed error) error {
	group := r.cgroup(id)
	st, err := r.Status(ctx, id)
	if err != nil || st.State == runtime.Exited {
		return err
	}
	if group == "" || ctx.Err() != nil {
		return failed
	}
	r.log.Warn("containerd can't signal a task; stopping it directly", "task", st.Name, "error", failed)
	if err := cgroup.Signal(group, sig, st.PID); err != nil {
		return errors.Join(failed, err)
	}
	for began := time.Now(); ; {
		pids, err := cgroup.Members(group)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return errors.Join(failed, err)
		}
		if len(pids) == 0 {
			break
		}
		if time.Since(began)-callTimeout > grace {
			return fmt.Errorf("task %s: %d of its processes remain after SIGKILL: they may wait for a disk or a file server", st.Name, len(pids))
		}
		if time.Since(began) >= grace {
			sig = syscall.SIGKILL
			_ = cgroup.Signal(group, sig, pids...) // the next round sees the result
		}
		if !sleep.For(ctx, directPoll) {
			return ctx.Err()
		}
	}
	_, _, _ = r.call(id, request{Op: "ended", Code: 128 + int(sig)}, callTimeout+leftBehind)
	return r.settle(ctx, id)
}
