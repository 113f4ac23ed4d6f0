package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/mount"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/execfault"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// examine returns what seems to keep a container's program from being executed; nil:
// nothing. The container is made and not started: its init, pid, sees the program's files
// as the program will, with all mounts.
func examine(pid uint32, s spec.TaskSpec) *execfault.Fault {
	return examineIn(fmt.Sprintf("/proc/%d/root", pid), s)
}

// refused says more of a program that runc found no way to execute, where the files of the
// container tell: for runc a directory is a permission that is denied.
func (e *Executor) refused(ctx context.Context, c *client.Client, b runtime.Box, err error) error {
	var start *StartError
	if !errors.As(err, &start) || start.Code == 125 {
		return err
	}
	mounts, merr := c.SnapshotService(e.cfg.Snapshotter).Mounts(ctx, e.snapshotKey(b.ID))
	if merr != nil {
		return err
	}
	_ = mount.WithReadonlyTempMount(ctx, mounts, func(root string) error {
		if f := examineIn(root, b.Spec); f != nil && f.Code == start.Code {
			err = &StartError{Code: f.Code, Err: f}
		}
		return nil
	})
	return err
}

// examineIn is examine for a root directory.
func examineIn(root string, s spec.TaskSpec) *execfault.Fault {
	args := append(slices.Clone(s.Entrypoint), s.Command...)
	if s.Init && len(args) > 3 {
		args = args[3:] // see prepare
	}
	search := defaultPath
	for _, kv := range s.Env {
		if v, ok := strings.CutPrefix(kv, "PATH="); ok {
			search = v
		}
	}
	if len(args) == 0 {
		return nil
	}
	return execfault.Of(root, args[0], search, s.Dir)
}

// Bounds on waiting for the kernel's verdict about a program that seems to be faulty.
const (
	verdictTime = 5 * time.Second
	verdictPoll = 5 * time.Millisecond
)

// program returns what a process executes, for os.SameFile; nil: it has ended. Its path says
// less: that of runc's init, which runs from a copy or a detached mount, can be "/".
func program(pid uint32) os.FileInfo {
	fi, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return nil
	}
	return fi
}

// executed tells whether a container's program was executed after all, as one for another
// machine is where binfmt_misc knows an emulator. runc's init becomes the program, or ends.
// With an init of ours that one is executed, and ends when the program can't be. runc is what
// the process was before it was started.
func executed(ctx context.Context, pid uint32, runc os.FileInfo, init bool) bool {
	for end := time.Now().Add(verdictTime); time.Now().Before(end); {
		is := program(pid)
		if is == nil {
			return false
		}
		if !os.SameFile(is, runc) && (!init || hasChild(pid)) {
			return true
		}
		if !sleep.For(ctx, verdictPoll) {
			break
		}
	}
	return true
}

func hasChild(pid uint32) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	return err == nil && len(b) > 0
}
