// Package starve limits the CPU of a running process, as a small or overloaded machine does.
package starve

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	mountpoint = "/sys/fs/cgroup"
	period     = 100_000 // of the limit, in microseconds
)

// ErrNoGroups says that the machine has no control groups for the CPU.
var ErrNoGroups = errors.New("this machine can't limit CPU: it needs control groups with the controller cpu")

// Limit gives a process a share of one core, like 0.02, until lift is called. Its later children share the limit, unless
// they get control groups of their own.
func Limit(pid int, share float64) (lift func() error, _ error) {
	root, home, err := groupOf(pid)
	if err != nil {
		return nil, err
	}
	dir, quota := filepath.Join(root, fmt.Sprint("shoal-starved-", pid)), strconv.Itoa(int(share*period))
	file, none := "cpu.cfs_quota_us", "-1"
	if root == mountpoint {
		file, none = "cpu.max", "max"
		if write(root, "cgroup.subtree_control", "+cpu") != nil {
			return nil, ErrNoGroups
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, errors.Join(ErrNoGroups, err)
	}
	lift = func() error {
		err := write(dir, file, none)
		for end := time.Now().Add(5 * time.Second); ; time.Sleep(10 * time.Millisecond) {
			pids, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs")) //nolint:gosec // a path of this package
			for p := range strings.FieldsSeq(string(pids)) {
				_ = write(home, "cgroup.procs", p) // it may have ended
			}
			if left := os.Remove(dir); !errors.Is(left, syscall.EBUSY) || time.Now().After(end) {
				return errors.Join(err, left)
			}
		}
	}
	if err := errors.Join(write(dir, file, quota), write(dir, "cgroup.procs", strconv.Itoa(pid))); err != nil {
		return nil, errors.Join(fmt.Errorf("limit the CPU of process %d: %w", pid, err), lift())
	}
	return lift, nil
}

// groupOf returns the directories of the CPU's hierarchy, and of a process's group in it.
func groupOf(pid int) (root, home string, _ error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return "", "", err
	}
	for line := range strings.FieldsSeq(string(text)) {
		switch f := strings.SplitN(line, ":", 3); {
		case len(f) < 3:
		case slices.Contains(strings.Split(f[1], ","), "cpu"):
			return mountpoint + "/cpu", filepath.Join(mountpoint, "cpu", f[2]), nil
		case f[1] == "":
			root, home = mountpoint, filepath.Join(mountpoint, f[2])
		}
	}
	if root == "" {
		return "", "", ErrNoGroups
	}
	return root, home, nil
}

func write(dir, file, text string) error {
	return os.WriteFile(filepath.Join(dir, file), []byte(text), 0)
}
