package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	goruntime "runtime"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/spec"
)

// confined is what a command in a container becomes before it runs: by task-confine, as the
// last step, because what comes before it needs more than a container's program may do.
type confined struct {
	Credential      *syscall.Credential `json:"credential,omitempty"`
	Capabilities    uint64              `json:"capabilities"` // the most that it can have
	NoNewPrivileges bool                `json:"no_new_privileges,omitempty"`
	Like            likeness            `json:"like"`
}

// confinedAs reads what a command needs to be like the program of a container, whose first
// process is pid. The file is openProfile's.
func confinedAs(dir string, s spec.Security, pid int, ulimits []string) (c *confined, profile *os.File, err error) {
	c = &confined{NoNewPrivileges: s.NoNewPrivileges}
	if c.Capabilities, err = boundingSet(pid); err != nil {
		return nil, nil, err
	}
	if c.Like, err = likenessOf(pid, ulimits); err != nil {
		return nil, nil, err
	}
	if s.Unfiltered {
		profile, err = os.Open(os.DevNull)
	} else {
		profile, err = openProfile(dir, pid)
	}
	return c, profile, err
}

// Files of task-confine beside its standard streams.
const (
	confineProfile = 3 // openProfile's
	confineErrors  = 4 // where it says why the command did not start; closed when it did
)

// command is the one that runs another as c says.
func (c confined) command(path string, argv []string) (string, []string, error) {
	b, err := json.Marshal(c)
	return "/proc/self/exe", append([]string{"shoal", confineWord, string(b), path}, argv...), err
}

// confineMain runs a command as one of its container: CONFINED PATH ARGV....
func confineMain(args []string) int {
	goruntime.LockOSThread()
	errs := os.NewFile(confineErrors, "errors")
	var c confined
	if errs == nil || len(args) < 3 || json.Unmarshal([]byte(args[0]), &c) != nil {
		fmt.Fprintln(os.Stderr, confineWord+" is for the agent's use")
		return 125
	}
	closeRest()
	ownStreams(c.Credential)
	err := c.become()
	if err == nil {
		p := &program{name: args[2], path: args[1]}
		err = p.explain(syscall.Exec(args[1], args[2:], os.Environ()))
	}
	fmt.Fprintln(errs, err)
	return exitCodeOf(err)
}

// become confines this thread.
func (c confined) become() error {
	f, err := readProfile(os.NewFile(confineProfile, "profile"))
	if err != nil {
		return err
	}
	filter := func() error {
		if len(f) == 0 {
			return nil
		}
		return setFilter(f)
	}
	if err := errors.Join(c.Like.take(), dropCapabilities(c.Capabilities)); err != nil {
		return err
	}
	// In runc's order: a profile need not allow what comes before it.
	if c.NoNewPrivileges {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("no new privileges: %w", err)
		}
		return errors.Join(c.takeUser(), filter())
	}
	return errors.Join(filter(), c.takeUser())
}

// takeUser gives this thread, alone, the command's user and groups.
func (c confined) takeUser() error {
	u := c.Credential
	if u == nil {
		return nil
	}
	groups := append(slices.Clone(u.Groups), 0) // has an address, whatever there is
	_, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(u.Groups)), uintptr(unsafe.Pointer(&groups[0])), 0)
	if errno == 0 {
		_, _, errno = unix.RawSyscall(unix.SYS_SETRESGID, uintptr(u.Gid), uintptr(u.Gid), uintptr(u.Gid))
	}
	if errno == 0 {
		_, _, errno = unix.RawSyscall(unix.SYS_SETRESUID, uintptr(u.Uid), uintptr(u.Uid), uintptr(u.Uid))
	}
	if errno != 0 {
		return fmt.Errorf("change to user %d and group %d: %w", u.Uid, u.Gid, errno)
	}
	return nil
}
