package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	goruntime "runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/internal/runtime/ulimit"
)

// execArgs is what the agent tells task-exec, as one line of JSON on file 3.
type execArgs struct {
	Dir     string   `json:"dir"` // the task's
	InitPID int      `json:"init_pid"`
	Command []string `json:"command"`
	Env     []string `json:"env"`
	WorkDir string   `json:"work_dir"`
	User    string   `json:"user"`
	TTY     bool     `json:"tty"`
	Detach  bool     `json:"detach"`
}

// execMain enters a task's namespaces and runs a command there.
func execMain([]string) int {
	// setns(2) is about the thread, and so is what the fork inherits.
	goruntime.LockOSThread()
	fail := func(err error) int {
		fmt.Fprintln(os.Stderr, err)
		return exitCodeOf(err)
	}
	var a execArgs
	in := os.NewFile(3, "args")
	unix.CloseOnExec(3)
	if err := readLine(in, &a); err != nil {
		return fail(fmt.Errorf("task-exec is for the agent's use: %w", err))
	}
	var rec record
	if err := readJSON(filepath.Join(a.Dir, taskFile), &rec); err != nil {
		return fail(err)
	}
	t := rec.Task
	group, err := cgroup.Open(rec.Cgroup)
	if err != nil {
		return fail(err)
	}
	// To the end: a command is given the numbers of its files, which the garbage
	// collector closes with the last that holds them.
	defer group.Close()
	if err := setOOMScore(t.Spec.Resources.OOMScoreAdj); err != nil {
		return fail(err)
	}
	// A container has other privileges than a program of the node, and its commands have
	// those, as in Docker: no more with --cap-drop, no fewer with --cap-add.
	var c *confined
	var profile *os.File
	if t.Executor != "" {
		if c, profile, err = confinedAs(a.Dir, t.Spec.Security(), a.InitPID, rec.Ulimits); err != nil {
			return fail(err)
		}
		defer profile.Close()
	}
	sigs := make(chan os.Signal, 64)
	signal.Notify(sigs)
	if err := enter(a.InitPID); err != nil {
		return fail(err)
	}
	usr := a.User
	if usr == "" {
		usr = t.Spec.User
	}
	if usr == "" && c != nil {
		usr = "0" // with the home and the groups that the container's files give it
	}
	dir := a.WorkDir
	if dir == "" {
		dir = t.Spec.Dir
	}
	p, err := newProgram(a.Command, environment(t, a.Env), dir, usr)
	if err != nil {
		return fail(err)
	}
	if err := p.addGroups(t.Spec.Groups); err != nil {
		return fail(err)
	}
	caps, cgroupns := capabilitySet(keptCapabilities), false
	if c != nil {
		ulimit.Allow(c.Like.Ulimits)
		caps |= c.Capabilities | 1<<unix.CAP_SYS_ADMIN // for what is done until the command runs
		cgroupns = c.Like.Cgroupns
		c.Credential, p.attr.Sys.Credential = p.attr.Sys.Credential, nil
		if p.path, p.argv, err = c.command(p.path, p.argv); err != nil {
			return fail(err)
		}
	}
	if err := errors.Join(dropCapabilities(caps), filterCalls()); err != nil {
		return fail(err)
	}
	p.attr.Files = []uintptr{0, 1, 2}
	p.attr.Sys.Setsid = true
	if a.Detach {
		if cgroupns {
			p.attr.Sys.Unshareflags = unix.CLONE_NEWCGROUP
		}
		p.path, p.argv = "/proc/self/exe", append([]string{"shoal", detachWord, strconv.FormatBool(c != nil), p.path}, p.argv...)
	} else {
		// The keeper is none of the task's processes: it has the group for the command.
		files, n := group.Opened()
		k, err := json.Marshal(keep{Credential: p.attr.Sys.Credential, Confined: c != nil, Cgroupns: cgroupns, TTY: a.TTY, CgroupVersion: group.Version(), CgroupFiles: len(files), CgroupOwn: n})
		if err != nil {
			return fail(err)
		}
		p.path, p.argv = "/proc/self/exe", append([]string{"shoal", keepWord, string(k), p.path}, p.argv...)
		p.attr.Files = append(p.attr.Files, in.Fd())
		for _, f := range files {
			p.attr.Files = append(p.attr.Files, f.Fd())
		}
		p.attr.Sys.Credential, group = nil, nil
	}
	if c != nil {
		p.attr.Files = append(p.attr.Files, profile.Fd())
	}
	pid, err := group.Fork(p.path, p.argv, p.attr)
	if err != nil {
		return fail(p.explain(err))
	}
	// The agent holds the other end of file 3 for as long as it wants the
	// command. (A parent-death signal can't cross into the PID namespace: syscall's
	// check for a parent that died meanwhile takes its parent's pid 0 for that.)
	go func() {
		_, _ = in.Read(make([]byte, 1))
		if !a.Detach {
			time.Sleep(2 * keepPatience) // the keeper's part; unless somebody has stopped it
		}
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}()
	done := make(chan syscall.WaitStatus, 1)
	go func() {
		var ws syscall.WaitStatus
		for {
			if _, err := syscall.Wait4(pid, &ws, 0, nil); err != syscall.EINTR {
				done <- ws
				return
			}
		}
	}()
	for {
		select {
		case s := <-sigs:
			if sig, ok := s.(syscall.Signal); ok && sig != syscall.SIGCHLD && sig != syscall.SIGURG {
				_ = syscall.Kill(pid, sig)
			}
		case ws := <-done:
			if ws.Signaled() {
				return 128 + int(ws.Signal())
			}
			return ws.ExitStatus()
		}
	}
}

// detachMain starts a command and leaves it to the task's init. task-exec itself
// could not: a process from outside of the PID namespace leaves its children to
// an init out there (find_new_reaper in kernel/exit.c).
func detachMain(args []string) int {
	fail := func(err error) int {
		fmt.Fprintln(os.Stderr, err)
		return exitCodeOf(err)
	}
	if len(args) < 3 {
		return fail(errors.New(detachWord + " is for the agent's use"))
	}
	isConfined := args[0] == "true"
	args = args[1:]
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return fail(err)
	}
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{null.Fd(), null.Fd(), null.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true}}
	closeRest()
	if !isConfined {
		if _, err := syscall.ForkExec(args[0], args[1:], attr); err != nil {
			return fail((&program{name: args[1], path: args[0]}).explain(err))
		}
		return 0
	}
	r, w, err := os.Pipe()
	if err != nil {
		return fail(err)
	}
	attr.Files = append(attr.Files, confineProfile, w.Fd())
	pid, err := syscall.ForkExec(args[0], args[1:], attr)
	if err != nil {
		return fail(err)
	}
	w.Close()
	why, _ := io.ReadAll(r) // to the start of the command
	if len(why) == 0 {
		return 0
	}
	os.Stderr.Write(why)
	var ws syscall.WaitStatus
	for {
		if _, err := syscall.Wait4(pid, &ws, 0, nil); err != syscall.EINTR {
			return ws.ExitStatus()
		}
	}
}

// enter moves this thread into the namespaces of a process.
func enter(pid int) error {
	fds := map[string]int{}
	kinds := []struct {
		name string
		flag int
	}{{"pid", unix.CLONE_NEWPID}, {"net", unix.CLONE_NEWNET}, {"uts", unix.CLONE_NEWUTS}, {"ipc", unix.CLONE_NEWIPC}, {"mnt", unix.CLONE_NEWNS}}
	for _, k := range kinds {
		fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/%s", pid, k.name), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("%w: %w", errEnded, err)
		}
		fds[k.name] = fd
	}
	// To enter a mount namespace is to be at its root, which the task need not
	// be: its agent may live in a chroot.
	root, err := openRoot(pid)
	if err != nil {
		return fmt.Errorf("%w: root directory: %w", errEnded, err)
	}
	defer unix.Close(root)
	// A thread that shares its working directory can't change its mount
	// namespace (setns(2)).
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("unshare: %w", err)
	}
	for _, k := range kinds {
		if err := unix.Setns(fds[k.name], k.flag); err != nil {
			return fmt.Errorf("enter the task's %s namespace: %w", k.name, err)
		}
		unix.Close(fds[k.name])
	}
	if err := unix.Fchdir(root); err != nil {
		return fmt.Errorf("enter the task's root directory: %w", err)
	}
	if err := unix.Chroot("."); err != nil {
		return fmt.Errorf("enter the task's root directory: %w", err)
	}
	return unix.Chdir("/")
}
