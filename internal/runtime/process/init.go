package process

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"os/user"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/diagnosis/execfault"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/spec"
)

// defaultPath is Docker's.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// initMain is PID 1 of a task: DIR CGROUP…. File 3 takes the error of a start; it is
// closed when the program runs. File 4 has a byte when it is to, and ends with the shim.
func initMain(args []string) int {
	// Mounts, capabilities and the fork itself belong to one thread.
	goruntime.LockOSThread()
	report := os.NewFile(3, "report")
	fail := func(err error, code int) int {
		_, _ = report.WriteString(err.Error())
		return code
	}
	var cg [3]int // version, files and own ones of the control group: cgroup.Restore
	if len(args) != 1+len(cg) || os.Getpid() != 1 {
		return fail(errors.New("task-init is for the task's shim to start"), 125)
	}
	for i := range cg {
		cg[i], _ = strconv.Atoi(args[1+i])
	}
	group := cgroup.Restore(cg[0], 5, cg[1], cg[2])
	sigs := make(chan os.Signal, 64)
	signal.Notify(sigs)
	signal.Ignore(syscall.SIGTTIN, syscall.SIGTTOU)
	gate := os.NewFile(4, "gate")
	if n, _ := gate.Read(make([]byte, 1)); n == 0 {
		return fail(errors.New("the task's shim is gone"), 125)
	}
	gate.Close()
	var rec record
	if err := readJSON(filepath.Join(args[0], taskFile), &rec); err != nil {
		return fail(err, 125)
	}
	t := rec.Task
	if err := setOOMScore(t.Spec.Resources.OOMScoreAdj); err != nil {
		return fail(err, 125)
	}
	if err := setUp(args[0], rec); err != nil {
		return fail(err, 125)
	}
	p, err := newProgram(t.Spec.Command, environment(t, nil), t.Spec.Dir, t.Spec.User)
	if err != nil {
		return fail(err, exitCodeOf(err))
	}
	if err := errors.Join(dropCapabilities(capabilitySet(keptCapabilities)), filterCalls()); err != nil {
		return fail(err, 125)
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return fail(err, 125)
	}
	unix.CloseOnExec(int(report.Fd()))
	p.attr.Files = []uintptr{null.Fd(), 1, 2}
	if t.Spec.Stdin || t.Spec.TTY {
		p.attr.Files[0] = 0
	}
	p.attr.Sys.Setsid = true
	p.attr.Sys.Setctty = t.Spec.TTY
	ownStreams(p.attr.Sys.Credential)
	closeRest()
	pid, err := group.Fork(p.path, p.argv, p.attr)
	if err != nil {
		err = p.explain(err)
		return fail(err, exitCodeOf(err))
	}
	group.Close()
	if !t.Spec.TTY {
		// The program's alone: who writes to it hears when it is closed.
		_ = unix.Dup3(int(null.Fd()), 0, unix.O_CLOEXEC)
	}
	report.Close()
	// The output is the program's alone now: when it ends, its readers must see
	// the end even while this process still reaps.
	for s := range sigs {
		if s != syscall.SIGCHLD {
			if sig, ok := s.(syscall.Signal); ok && sig != syscall.SIGURG { // the Go runtime sends itself SIGURG
				_ = syscall.Kill(pid, sig)
			}
			continue
		}
		for {
			var ws syscall.WaitStatus
			got, err := syscall.Wait4(-1, &ws, syscall.WNOHANG, nil)
			if err == syscall.EINTR {
				continue
			}
			if err != nil || got <= 0 {
				break
			}
			if got == pid {
				if ws.Signaled() {
					return 128 + int(ws.Signal())
				}
				return ws.ExitStatus()
			}
		}
	}
	return 125
}

// setUp makes the task's view of the machine. It runs in fresh mount, PID, UTS
// and IPC namespaces.
func setUp(dir string, t record) error {
	mount := func(src, target, fs string, flags uintptr) error {
		if err := unix.Mount(src, target, fs, flags, ""); err != nil {
			return fmt.Errorf("mount %s: %w", target, err)
		}
		return nil
	}
	// Slave: mounts of the host still appear here, none of ours there.
	if err := mount("", "/", "", unix.MS_SLAVE|unix.MS_REC); err != nil {
		return err
	}
	content := etcFiles(t.Task)
	if b, err := os.ReadFile(filepath.Join(dir, earlyHosts)); err == nil {
		content["hosts"] = b
		_ = os.Remove(filepath.Join(dir, earlyHosts))
	}
	if t.Network() != "" {
		// Where that can't be had (no overlayfs in the kernel, or /etc is on two of
		// them already) the agent looks after what is mounted below: keepMounts.
		_ = ownEtc(dir, covered(t.Network(), t.OwnEtc))
	}
	for _, name := range covered(t.Network(), t.OwnEtc) {
		if err := bindFile(dir, "/etc/"+name, content[name]); err != nil {
			return err
		}
	}
	// sysfs shows the network devices of the namespace it is mounted in
	// (sysfs(5)). The control groups below it are kept.
	if t.Network() != "" {
		cgroups := filepath.Join(dir, "cgroup")
		kept := os.Mkdir(cgroups, 0o700) == nil && unix.Mount("/sys/fs/cgroup", cgroups, "", unix.MS_BIND|unix.MS_REC, "") == nil
		if unix.Mount("sysfs", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC|unix.MS_RDONLY, "") == nil && kept {
			_ = unix.Mount(cgroups, "/sys/fs/cgroup", "", unix.MS_MOVE, "")
		}
	}
	// As Docker has it: who may write there can freeze other tasks or change the node's
	// devices.
	if err := makeReadOnly("/sys"); err != nil {
		return fmt.Errorf("make /sys read-only: %w", err)
	}
	if err := mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC); err != nil {
		return err
	}
	// What root may write there is the machine's, not the task's. Docker makes
	// the same paths read-only.
	for _, p := range []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"} {
		if err := unix.Mount(p, p, "", unix.MS_BIND|unix.MS_REC, ""); errors.Is(err, unix.ENOENT) {
			continue
		} else if err != nil {
			return fmt.Errorf("mount %s: %w", p, err)
		}
		if err := unix.Mount("", p, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
			return fmt.Errorf("make %s read-only: %w", p, err)
		}
	}
	if err := bindBlobs(t); err != nil {
		return err
	}
	if err := coverUnmounted(t.Unmounted); err != nil {
		return err
	}
	for _, d := range t.Hidden {
		if err := hide(d); err != nil {
			return err
		}
	}
	if err := unix.Sethostname([]byte(t.Hostname)); err != nil {
		return fmt.Errorf("set host name %q: %w", t.Hostname, err)
	}
	return nil
}

// bindFile puts content in the place of a file, for this task only. A link is
// followed, as /etc/resolv.conf often is one.
func bindFile(dir, target string, content []byte) error {
	src := filepath.Join(dir, filepath.Base(target))
	if err := writeEtc(src, content); err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(target)
	if errors.Is(err, os.ErrNotExist) {
		if target != "/etc/resolv.conf" {
			return nil
		}
		if _, lerr := os.Lstat(target); lerr == nil {
			return fmt.Errorf("%s is a link to a file that does not exist: start the service that creates it, or replace the link with a file", target)
		}
		// A machine without one resolves no names: an empty file changes nothing.
		f, err := os.OpenFile(target, os.O_CREATE|os.O_RDONLY, 0o644)
		if err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
		f.Close()
		real = target
	} else if err != nil {
		return fmt.Errorf("%s: %w", target, err)
	}
	if err := unix.Mount(src, real, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s: %w", target, err)
	}
	return nil
}

// keptCapabilities are Docker's default set. Notably absent: CAP_NET_ADMIN and
// CAP_SYS_ADMIN, with which a task could undo its network.
var keptCapabilities = []uintptr{
	unix.CAP_CHOWN, unix.CAP_DAC_OVERRIDE, unix.CAP_FSETID, unix.CAP_FOWNER, unix.CAP_MKNOD, unix.CAP_NET_RAW, unix.CAP_SETGID,
	unix.CAP_SETUID, unix.CAP_SETFCAP, unix.CAP_SETPCAP, unix.CAP_NET_BIND_SERVICE, unix.CAP_SYS_CHROOT, unix.CAP_KILL, unix.CAP_AUDIT_WRITE,
}

// capabilitySet is a set of capabilities as the kernel shows it.
func capabilitySet(caps []uintptr) (set uint64) {
	for _, c := range caps {
		set |= 1 << c
	}
	return set
}

// boundingSet is what a process and its children can have.
func boundingSet(pid int) (uint64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errEnded, err)
	}
	for l := range strings.Lines(string(b)) {
		if set, ok := strings.CutPrefix(l, "CapBnd:"); ok {
			return strconv.ParseUint(strings.TrimSpace(set), 16, 64)
		}
	}
	return 0, fmt.Errorf("process %d has no bounding set", pid)
}

// dropCapabilities limits what this thread's children can have: what is not in
// the bounding set does not survive an exec (capabilities(7)).
func dropCapabilities(keep uint64) error {
	for c := uintptr(0); c <= 63; c++ {
		if keep&(1<<c) != 0 {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
			if errors.Is(err, unix.EINVAL) {
				break // beyond the kernel's last
			}
			return fmt.Errorf("drop capability %d: %w", c, err)
		}
	}
	return nil
}

// environment of a task's program, or of a command in the task.
func environment(t runtime.Task, more []string) []string {
	env := []string{"PATH=" + defaultPath, "HOSTNAME=" + t.Hostname}
	env = append(env, t.Spec.Env...)
	return append(env, more...)
}

func lookupEnv(env []string, key string) (string, bool) {
	for i := len(env) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(env[i], key+"="); ok {
			return v, true
		}
	}
	return "", false
}

// program is what is to be executed.
type program struct {
	name, path string
	argv       []string
	attr       *syscall.ProcAttr
}

// newProgram resolves user, directory and path as they are in this process's
// view of the machine.
func newProgram(command, env []string, dir, usr string) (*program, error) {
	command, env, dir, usr = spec.Raws(command), spec.Raws(env), spec.Raw(dir), spec.Raw(usr)
	if len(command) == 0 {
		return nil, errors.New("no command")
	}
	if dir == "" {
		dir = "/"
	}
	cred, home, err := credential(usr)
	if err != nil {
		return nil, err
	}
	if _, ok := lookupEnv(env, "HOME"); !ok {
		env = append(env, "HOME="+home)
	}
	if fi, err := os.Stat(dir); err != nil || !fi.IsDir() {
		return nil, fmt.Errorf("working directory %s does not exist", dir)
	}
	path, _ := lookupEnv(env, "PATH")
	p := &program{name: command[0], argv: command}
	p.path, err = lookPath(command[0], path, dir)
	if err != nil {
		return nil, p.explain(err)
	}
	p.attr = &syscall.ProcAttr{Dir: dir, Env: dedup(env), Sys: &syscall.SysProcAttr{Credential: cred}}
	return p, nil
}

// dedup keeps the last value of each variable; without one it is not set.
func dedup(env []string) []string {
	last := map[string]int{}
	for i, e := range env {
		k, _, _ := strings.Cut(e, "=")
		last[k] = i
	}
	var out []string
	for i, e := range env {
		if k, _, set := strings.Cut(e, "="); set && last[k] == i {
			out = append(out, e)
		}
	}
	return out
}

// errEnded is that there is no task any more to run a command in. It is no fault of the
// command's, whatever file is missing by that.
var errEnded = errors.New("the task has ended")

// errNotFound and errNotExecutable become the exit statuses 127 and 126 that
// shells and Docker use.
var (
	errNotFound      = errors.New("executable file not found in $PATH")
	errNotExecutable = errors.New("permission denied")
)

func exitCodeOf(err error) int {
	switch {
	case errors.Is(err, errEnded):
		return 125
	case errors.Is(err, errNotFound), errors.Is(err, os.ErrNotExist):
		return 127
	case errors.Is(err, errNotExecutable), errors.Is(err, os.ErrPermission), errors.Is(err, syscall.ENOEXEC), errors.Is(err, syscall.EISDIR):
		return 126
	}
	return 125
}

// explain says what can't be executed and why, with more than the kernel says where that is
// known: it has few words for many faults.
func (p *program) explain(err error) error {
	if p.path != "" && (errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOEXEC) || errors.Is(err, os.ErrPermission)) {
		dir, _ := os.Getwd()
		if p.attr != nil && p.attr.Dir != "" {
			dir = p.attr.Dir
		}
		if f := execfault.Of("/", p.path, "", dir); f != nil {
			return fmt.Errorf("exec %s: %w: %s", p.name, err, f.Text)
		}
	}
	return fmt.Errorf("exec %s: %w", p.name, err)
}

// lookPath is execvp(3)'s search.
func lookPath(name, path, dir string) (string, error) {
	check := func(f string) error {
		fi, err := os.Stat(f)
		switch {
		case err != nil:
			return err
		case fi.IsDir():
			return syscall.EISDIR
		case fi.Mode()&0o111 == 0:
			return errNotExecutable
		}
		return nil
	}
	if strings.Contains(name, "/") {
		f := name
		if !filepath.IsAbs(f) {
			f = filepath.Join(dir, f)
		}
		var pe *os.PathError
		if err := check(f); errors.As(err, &pe) {
			return "", pe.Err
		} else if err != nil {
			return "", err
		}
		return name, nil
	}
	var denied error
	for _, d := range filepath.SplitList(path) {
		if d == "" {
			d = "."
		}
		f := filepath.Join(d, name)
		if !filepath.IsAbs(f) {
			f = filepath.Join(dir, f)
		}
		switch err := check(f); {
		case err == nil:
			return f, nil
		case errors.Is(err, errNotExecutable):
			denied = err
		}
	}
	if denied != nil {
		return "", denied
	}
	return "", errNotFound
}

// credential resolves USER[:GROUP], names or numbers. Nil is this process's
// own, which is root.
func credential(s string) (*syscall.Credential, string, error) {
	if s == "" {
		return nil, "/root", nil
	}
	name, group, hasGroup := strings.Cut(s, ":")
	c := &syscall.Credential{}
	home := "/"
	u, err := user.Lookup(name)
	if err != nil {
		u, err = user.LookupId(name)
	}
	if err == nil {
		home = u.HomeDir
		uid, _ := strconv.ParseUint(u.Uid, 10, 32)
		gid, _ := strconv.ParseUint(u.Gid, 10, 32)
		c.Uid, c.Gid = uint32(uid), uint32(gid)
		if ids, err := u.GroupIds(); err == nil && !hasGroup {
			for _, id := range ids {
				if n, err := strconv.ParseUint(id, 10, 32); err == nil {
					c.Groups = append(c.Groups, uint32(n))
				}
			}
		}
	} else {
		n, perr := strconv.ParseUint(name, 10, 32)
		if perr != nil {
			return nil, "", fmt.Errorf("user %q does not exist in the task", name)
		}
		c.Uid = uint32(n)
	}
	if hasGroup {
		gid := group
		if g, err := user.LookupGroup(group); err == nil {
			gid = g.Gid
		}
		n, err := strconv.ParseUint(gid, 10, 32)
		if err != nil {
			return nil, "", fmt.Errorf("group %q does not exist in the task", group)
		}
		c.Gid = uint32(n)
	}
	return c, home, nil
}

// addGroups gives a program further groups, names or numbers, whoever its user is.
func (p *program) addGroups(groups []string) error {
	for _, name := range groups {
		gid := name
		if g, err := user.LookupGroup(name); err == nil {
			gid = g.Gid
		}
		n, err := strconv.ParseUint(gid, 10, 32)
		if err != nil {
			return fmt.Errorf("group %q does not exist in the task", name)
		}
		if p.attr.Sys.Credential == nil {
			p.attr.Sys.Credential = &syscall.Credential{}
		}
		if c := p.attr.Sys.Credential; !slices.Contains(c.Groups, uint32(n)) {
			c.Groups = append(c.Groups, uint32(n))
		}
	}
	return nil
}
