// Package sidecar starts and finds the processes that serve a node beside its agent, and outlive it.
//
// The agent starts its own binary with a hidden command. The process inherits a listening unix socket that only root
// can reach, and is known by that socket's path. The next agent connects to the same socket.
package sidecar

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/kernel/proc"
)

const (
	// self is the running binary, also after an upgrade has replaced its file.
	self = "/proc/self/exe"
	// killTime is how long a killed process may take to end.
	killTime = 10 * time.Second
)

// Kind is the processes of one agent that have the same command.
type Kind struct {
	Command string
	RunDir  string // has their sockets
}

// Binary identifies the running binary. It is "" if the binary can't be read.
func Binary() string {
	var st unix.Stat_t
	if unix.Stat(self, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%d-%d-%d", st.Ino, st.Size, st.Mtim.Nano())
}

// Sockets returns the sockets of the processes that may be running.
func (k Kind) Sockets() (sockets []string) {
	files, _ := os.ReadDir(k.RunDir) // it is missing until the first start
	for _, f := range files {
		if f.Type()&os.ModeSocket != 0 {
			sockets = append(sockets, filepath.Join(k.RunDir, f.Name()))
		}
	}
	return sockets
}

// Start starts a process in a working directory. It returns the socket, which accepts connections at once. The
// process's arguments are the command, the socket and args.
func (k Kind) Start(dir string, args ...string) (socket string, err error) {
	if err := k.MakeDir(); err != nil {
		return "", err
	}
	socket = filepath.Join(k.RunDir, strconv.FormatInt(time.Now().UnixMicro(), 36))
	if err := k.start(socket, dir, args); err != nil {
		return "", errors.Join(err, k.End(socket))
	}
	return socket, nil
}

func (k Kind) start(socket, dir string, args []string) error {
	ln, err := fdmsg.Listen(socket)
	if err != nil {
		return err
	}
	defer ln.Close()
	file, err := ln.File()
	if err != nil {
		return err
	}
	defer file.Close()
	output, err := os.OpenFile(outputOf(socket), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	cmd := &exec.Cmd{
		Path: self, Args: append([]string{"shoal", k.Command, socket}, args...), Dir: dir, Env: goSettings(),
		Stderr: output, ExtraFiles: []*os.File{file}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := startWithoutNewPrivileges(cmd); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // ends with the process, whose connection tells the agent
	return nil
}

// Listener returns the socket that Start has passed to this process, and gives the process a name for ps.
func Listener(command, name string) (*net.UnixListener, error) {
	file := os.NewFile(3, "socket")
	ln, err := net.FileListener(file)
	control, ok := ln.(*net.UnixListener)
	if err != nil || !ok {
		return nil, errors.New(command + " is for the agent's use")
	}
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGPIPE)
	_ = os.WriteFile("/proc/self/comm", []byte(name), 0) // optional
	return control, file.Close()
}

// goSettings returns those of the agent's variables that tune Go's runtime. Others may hold secrets.
func goSettings() []string {
	env := []string{}
	for _, name := range []string{"GOMAXPROCS", "GOGC", "GOMEMLIMIT", "GODEBUG", "GORACE"} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// startWithoutNewPrivileges starts a command with no_new_privs (prctl(2)). The flag belongs to a thread and can't be
// cleared, so the thread ends afterwards.
func startWithoutNewPrivileges(cmd *exec.Cmd) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the main thread can't end; while it is held, the next try gets another
			defer runtime.UnlockOSThread()
			done <- startWithoutNewPrivileges(cmd)
		} else if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			done <- os.NewSyscallError("prctl", err)
		} else {
			done <- cmd.Start()
		}
	}()
	return <-done
}

func outputOf(socket string) string { return socket + ".out" }

// Output returns the beginning of what a process has printed. It prints only why it can't go on.
func (Kind) Output(socket string) string {
	f, err := os.Open(outputOf(socket))
	if err != nil {
		return ""
	}
	defer f.Close()
	buf := make([]byte, 2048)
	n, _ := f.Read(buf) // an empty file gives io.EOF
	return strings.TrimSpace(string(buf[:n]))
}

// End kills a process if it still runs, and removes its files.
func (k Kind) End(socket string) error {
	if err := k.kill(func(s string) bool { return s == socket }); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(outputOf(socket)), os.RemoveAll(socket))
}

// EndOthers kills all processes but those with the given sockets. It also finds one whose socket was deleted.
func (k Kind) EndOthers(keep ...string) error {
	return k.kill(func(socket string) bool {
		return filepath.Dir(socket) == filepath.Clean(k.RunDir) && !slices.Contains(keep, socket)
	})
}

// Cleanup kills all processes, and removes their files.
func (k Kind) Cleanup() error {
	if err := k.EndOthers(); err != nil {
		return err
	}
	return os.RemoveAll(k.RunDir)
}

// PIDs returns the processes whose sockets are anywhere below RunDir.
func (k Kind) PIDs() ([]int, error) {
	pids, err := proc.PIDs()
	below := func(socket string) bool { return strings.HasPrefix(socket, k.RunDir+"/") }
	return slices.DeleteFunc(pids, func(pid int) bool { return !k.has(pid, below) }), err
}

// has reports whether a process has the command and a matching socket. Those of a node in a container have the same
// paths, but another PID namespace.
func (k Kind) has(pid int, match func(socket string) bool) bool {
	args := proc.Args(pid) // a process that has ended has none
	if len(args) <= 2 || args[1] != k.Command || !match(args[2]) {
		return false
	}
	ours, _ := os.Readlink("/proc/self/ns/pid")
	its, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return err != nil || its == ours
}

// kill kills the processes whose sockets match, and waits for their end.
func (k Kind) kill(match func(socket string) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), killTime)
	defer cancel()
	pids, err := proc.PIDs()
	for _, pid := range pids {
		for k.has(pid, match) {
			if _ = unix.Kill(pid, unix.SIGKILL); !sleep.For(ctx, 5*time.Millisecond) {
				return fmt.Errorf("the %s with PID %d doesn't end after SIGKILL", k.Command, pid)
			}
		}
	}
	return err
}

// MakeDir creates the directory of the sockets, in place of a file that has its name.
func (k Kind) MakeDir() error {
	if is, err := os.Stat(k.RunDir); err == nil && !is.IsDir() {
		if err := os.Remove(k.RunDir); err != nil {
			return err
		}
	}
	return os.MkdirAll(k.RunDir, 0o700)
}
