package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/containerd/cgroups/v3/cgroup1"
	"github.com/containerd/cgroups/v3/cgroup2"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/spec"
)

// freezeTime bounds the wait until the last process of a group is frozen: one in an
// uninterruptible system call (a disk or NFS server that does not answer) can't be before
// that ends.
const freezeTime = 10 * time.Second

// freezer is the file that freezes a group, with what is written to it, and the file and
// text that tell that all of the group is frozen.
func freezer(path string) (file, on, off, state, frozen string) {
	if Supported().Version == 2 {
		d := filepath.Join(mountpoint, path)
		return filepath.Join(d, "cgroup.freeze"), "1", "0", filepath.Join(d, "cgroup.events"), "frozen 1"
	}
	f := filepath.Join(mountpoint, "freezer", path, "freezer.state")
	return f, "FROZEN", "THAWED", f, "FROZEN"
}

// Freeze freezes all processes of a group, or has them go on. If it can't freeze all of
// them, none stays frozen.
func Freeze(path string, freeze bool) error {
	if path == "" || Supported().Version == 0 {
		return errors.New("this node has no control groups, which are needed to freeze processes")
	}
	file, on, off, _, _ := freezer(path)
	if !freeze {
		on = off
	}
	err := os.WriteFile(file, []byte(on), 0)
	if errors.Is(err, os.ErrNotExist) {
		return errors.New("its control group has no freezer: the kernel lacks it, or an earlier version of Shoal started the task: restart the task")
	}
	if err != nil || !freeze {
		return err
	}
	for limit := time.Now().Add(freezeTime); !Frozen(path); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(limit) {
			return errors.Join(fmt.Errorf("not all of its processes could be frozen within %s: one waits in the kernel, for a disk or a file server", freezeTime), os.WriteFile(file, []byte(off), 0))
		}
	}
	return nil
}

// Frozen tells whether all of a group is frozen.
func Frozen(path string) bool {
	if path == "" || Supported().Version == 0 {
		return false
	}
	_, _, _, state, frozen := freezer(path)
	b, err := os.ReadFile(state)
	return err == nil && strings.Contains("\n"+string(b), "\n"+frozen)
}

// LinuxUpdate is Linux for a group that has limits already: those that r says not to have
// are lifted.
func LinuxUpdate(r spec.Resources) *specs.LinuxResources {
	out := Linux(r)
	if none := int64(-1); r.PidsLimit() < 0 && Supported().has("pids") {
		out.Pids = &specs.LinuxPids{Limit: &none}
	}
	if r.NanoCPUs == 0 && Supported().has("cpu") {
		out.CPU = cmp.Or(out.CPU, &specs.LinuxCPU{})
		out.CPU.Quota = new(int64(-1))
	}
	return out
}

// Update sets the limits of a group in which something runs.
func Update(path string, r spec.Resources) error {
	s := Supported()
	if s.Version == 0 || path == "" {
		return errors.New("this node has no control groups, so limits have no effect")
	}
	res, lift := Linux(r), map[string]string{} // files that take "no limit", which the library does not write
	if s.Version == 1 {
		g, err := cgroup1.Load(cgroup1.StaticPath(path), cgroup1.WithHierarchy(hierarchy(r.CpusetCPUs != "")))
		if err == nil {
			err = g.Update(res)
		}
		if err != nil {
			return fmt.Errorf("control group %s: %w", path, err)
		}
		lift[filepath.Join("pids", path, "pids.max")] = "max"
		lift[filepath.Join("cpu", path, "cpu.cfs_quota_us")] = "-1"
	} else {
		v2 := cgroup2.ToResources(res)
		if v2.Memory != nil && r.MemorySwap == -1 {
			v2.Memory.Swap = nil
			lift[filepath.Join(path, "memory.swap.max")] = "max"
		}
		g, err := cgroup2.Load(path)
		if err == nil {
			err = g.Update(v2)
		}
		if err != nil {
			return fmt.Errorf("control group %s: %w", path, err)
		}
		lift[filepath.Join(path, "pids.max")], lift[filepath.Join(path, "cpu.max")] = "max", "max"
	}
	for file, text := range lift {
		if strings.HasSuffix(file, "pids.max") && (r.PidsLimit() > 0 || !s.has("pids")) {
			continue
		}
		if strings.HasPrefix(filepath.Base(file), "cpu.") && (r.NanoCPUs > 0 || !s.has("cpu")) {
			continue
		}
		if err := os.WriteFile(filepath.Join(mountpoint, file), []byte(text), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("control group %s: %w", path, err)
		}
	}
	return nil
}
