package container

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"

	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/internal/runtime"
)

// endingTask returns the task of a container that is to end. If containerd's shim of that container hangs, it kills the
// shim and returns an error. containerd then removes the task, so the caller's next attempt succeeds.
func (e *Executor) endingTask(ctx context.Context, ctr client.Container) (client.Task, error) {
	t, err := ctr.Task(ctx, nil)
	// containerd waits for a shim only briefly here. Then it gives an error, or in older versions no pid.
	doubtful := errdefs.IsDeadlineExceeded(err) || err == nil && t.Pid() == 0
	if !doubtful || !e.ignoresKill(ctx, ctr.ID()) {
		return t, err
	}
	if _, err := e.Health(ctx); err != nil { // containerd itself hangs, so its shim may be sound
		return nil, err
	}
	pid, err := e.shimOf(ctr.ID())
	if err != nil {
		return nil, err
	}
	if pid != 0 {
		e.log.Warn("containerd's shim of an ended task doesn't respond; killing it", "task", ctr.ID(), "pid", pid)
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may just have ended
	}
	return nil, fmt.Errorf("%w: containerd's shim of task %s didn't respond within %s", runtime.ErrUnavailable, ctr.ID(), rpcTimeout)
}

// ignoresKill sends SIGKILL to a task through containerd, and reports whether no answer came in time.
func (e *Executor) ignoresKill(ctx context.Context, id string) bool {
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return false
	}
	ask, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	_, err = c.TaskService().Kill(ask, &tasks.KillRequest{ContainerID: id, Signal: uint32(syscall.SIGKILL), All: true})
	return ctx.Err() == nil && errdefs.IsDeadlineExceeded(errgrpc.ToNative(err))
}

// shimOf returns the pid of containerd's shim of a task, or 0.
func (e *Executor) shimOf(id string) (int, error) {
	pids, err := proc.PIDs()
	for _, pid := range pids {
		args := proc.Args(pid)
		if len(args) > 0 && strings.HasPrefix(filepath.Base(args[0]), "containerd-shim") && slices.Contains(args, id) && slices.Contains(args, e.cfg.Namespace) {
			return pid, nil
		}
	}
	return 0, err
}
