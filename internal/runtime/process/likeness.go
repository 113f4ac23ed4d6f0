package process

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/runtime/ulimit"
)

// likeness is what a command in a container has as the container's own program does,
// beside its namespaces and capabilities.
type likeness struct {
	Ulimits []ulimit.Limit `json:"ulimits,omitempty"`
	// AppArmor is the profile of the program; empty: none.
	AppArmor string `json:"apparmor,omitempty"`
	// Cgroupns: the program's control group is the root of what it sees. A command can't
	// enter that namespace before its group, from which the kernel then would not let it
	// out and in (cgroup_attach_permissions in kernel/cgroup/cgroup.c), so it makes one.
	Cgroupns bool `json:"cgroupns,omitempty"`
}

// likenessOf reads what a container's first process has; wanted are the limits that it was
// started with.
func likenessOf(pid int, wanted []string) (l likeness, err error) {
	if l.Ulimits, err = ulimit.Of(pid, wanted); errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return l, fmt.Errorf("%w: %w", errEnded, err)
	} else if err != nil {
		return l, err
	}
	theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/cgroup", pid))
	if err != nil {
		return l, fmt.Errorf("%w: %w", errEnded, err)
	}
	ours, err := os.Readlink("/proc/self/ns/cgroup")
	l.Cgroupns = err == nil && ours != theirs
	// Without AppArmor there is no such file, or no reading it.
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/attr/apparmor/current", pid))
	l.AppArmor, _, _ = strings.Cut(strings.TrimSpace(string(b)), " ") // PROFILE (enforce)
	if l.AppArmor == "unconfined" {
		l.AppArmor = ""
	}
	return l, nil
}

// take has what this thread executes next be like the container's program, but for the
// control group namespace.
func (l likeness) take() error {
	if err := ulimit.Set(l.Ulimits); err != nil {
		return err
	}
	if l.AppArmor == "" {
		return nil
	}
	// It is for the next execve(2), also of a child (apparmor_task_alloc in
	// security/apparmor/lsm.c).
	if err := os.WriteFile("/proc/thread-self/attr/apparmor/exec", []byte("exec "+l.AppArmor), 0); err != nil {
		return errors.Join(fmt.Errorf("enter the container's AppArmor profile %s", l.AppArmor), err)
	}
	return nil
}
