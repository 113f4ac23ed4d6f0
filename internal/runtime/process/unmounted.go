package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fstab"
	"github.com/shoalnet/shoal/internal/runtime"
)

// A host task can write anywhere, and Shoal can't know where it will. So an empty, read-only file system covers
// each mount point whose own file system is missing. A mount that the node makes later arrives below that cover,
// which the agent then lifts.

// coverSource tells covers from other mounts.
const coverSource = "shoal-unmounted"

// awaitMounts returns once the node has the file systems of a host task.
func (r *Runtime) awaitMounts(ctx context.Context, t runtime.Task, progress func(string)) error {
	texts := slices.Concat(t.Spec.Command, t.Spec.Env, []string{t.Spec.Dir})
	return r.cfg.Mounts.Await(ctx, fstab.Use{Paths: []string{"/"}, Texts: texts, Shared: t.Spec.SingleWriter}, progress)
}

// coverUnmounted covers mount points in the caller's mount namespace.
func coverUnmounted(dirs []string) error {
	for _, d := range dirs {
		err := unix.Mount(coverSource, d, "tmpfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "size=0,mode=755")
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) {
			return fmt.Errorf("cover the mount point %s: %w", d, err)
		}
	}
	return nil
}

// liftCovers gives a task the file systems that the node has mounted since the task's start. unmounted are those that
// are still missing.
func (r *Runtime) liftCovers(t inhabitant, unmounted []string) {
	if t.e.uncovered {
		return
	}
	f, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", t.initPID))
	if err != nil {
		return // it is ending
	}
	defer f.Close()
	covers, err := mountinfo.GetMountsFromReader(f, func(m *mountinfo.Info) (skip, stop bool) { return m.Source != coverSource, false })
	t.e.uncovered = err == nil && len(covers) == 0
	var lift []string
	for _, m := range covers {
		if !slices.Contains(unmounted, m.Mountpoint) {
			lift = append(lift, m.Mountpoint)
		}
	}
	if len(lift) == 0 {
		return
	}
	if err := r.mend(t, mendArgs{Covers: lift}); err != nil {
		r.log.Warn("can't give a task a file system that the node has mounted; retrying", "task", t.name, "mounts", lift, "error", err)
	}
}
