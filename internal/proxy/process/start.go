// Package process runs the proxy as a process of its own, which has no privileges and outlives its agent.
//
// The agent starts its own binary with a hidden command. The process then confines itself to the directory of its
// access log, and gives up root. It gets everything else over a unix socket that only root can reach: the listening
// sockets, the routes and the certificates. The next agent connects to the same socket.
package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/fdmsg"
	"github.com/shoalnet/shoal/internal/proc"
	"github.com/shoalnet/shoal/internal/reserved"
	"github.com/shoalnet/shoal/internal/sleep"
)

const (
	command = "route-proxy"
	// self is the running binary, also after an upgrade has replaced its file.
	self = "/proc/self/exe"
	// killTime is how long a killed process may take to end.
	killTime = 10 * time.Second
)

// Launcher starts and finds the proxy processes of one agent. Each is known by the path of its socket.
type Launcher struct {
	RunDir string // has the sockets
	LogDir string // has the access log, and is all that a process sees of the file system
}

// Binary identifies the running binary. It is "" if the binary can't be read.
func (Launcher) Binary() string {
	var st unix.Stat_t
	if unix.Stat(self, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%d-%d-%d", st.Ino, st.Size, st.Mtim.Nano())
}

// Sockets returns the sockets of the processes that may be running.
func (l Launcher) Sockets() (sockets []string) {
	files, _ := os.ReadDir(l.RunDir) // it is missing until the first start
	for _, f := range files {
		if f.Type()&os.ModeSocket != 0 {
			sockets = append(sockets, filepath.Join(l.RunDir, f.Name()))
		}
	}
	return sockets
}

// Start starts a process, and returns its socket, which accepts connections at once.
func (l Launcher) Start() (socket string, err error) {
	if err := errors.Join(os.MkdirAll(l.RunDir, 0o700), os.MkdirAll(l.LogDir, 0o700),
		os.Chown(l.LogDir, reserved.ProxyUser, reserved.ProxyUser)); err != nil {
		return "", err
	}
	socket = filepath.Join(l.RunDir, strconv.FormatInt(time.Now().UnixMicro(), 36))
	if err := l.start(socket); err != nil {
		return "", errors.Join(err, l.End(socket))
	}
	return socket, nil
}

func (l Launcher) start(socket string) error {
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
		Path: self, Args: []string{"shoal", command, socket, l.Binary()}, Dir: l.LogDir, Env: goSettings(),
		Stderr: output, ExtraFiles: []*os.File{file}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := startWithoutNewPrivileges(cmd); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // ends with the process, whose connection tells the agent
	return nil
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
func (Launcher) Output(socket string) string {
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
func (Launcher) End(socket string) error {
	if err := kill(func(s string) bool { return s == socket }); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(outputOf(socket)), os.RemoveAll(socket))
}

// Cleanup kills all processes, and removes their files and the access log.
func (l Launcher) Cleanup() error {
	if err := kill(func(socket string) bool { return filepath.Dir(socket) == filepath.Clean(l.RunDir) }); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(l.RunDir), os.RemoveAll(l.LogDir))
}

// PIDs returns the proxy processes whose sockets are below a directory.
func PIDs(dir string) ([]int, error) {
	pids, err := proc.PIDs()
	below := func(socket string) bool { return strings.HasPrefix(socket, dir+"/") }
	return slices.DeleteFunc(pids, func(pid int) bool { return !isProxy(pid, below) }), err
}

// isProxy reports whether a process is a proxy whose socket matches.
func isProxy(pid int, match func(socket string) bool) bool {
	args := proc.Args(pid) // a process that has ended has none
	return len(args) > 2 && args[1] == command && match(args[2])
}

// kill kills the proxy processes whose sockets match, and waits for their end.
func kill(match func(socket string) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), killTime)
	defer cancel()
	pids, err := proc.PIDs()
	for _, pid := range pids {
		for isProxy(pid, match) {
			if _ = unix.Kill(pid, unix.SIGKILL); !sleep.For(ctx, 5*time.Millisecond) {
				return fmt.Errorf("the proxy with PID %d doesn't end after SIGKILL", pid)
			}
		}
	}
	return err
}
