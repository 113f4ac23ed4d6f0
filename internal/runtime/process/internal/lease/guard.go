package lease

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
)

// GuardWord is the argument that makes this binary run GuardMain.
const GuardWord = "task-guard"

// A Guard is a process that kills a container if its shim dies. The kernel does that only for the shim's own
// children, and the agent may be gone, too.
type Guard struct {
	cmd  *exec.Cmd
	line *os.File // the guard acts when it is closed
}

// StartGuard starts a guard for the first process of a container.
func StartGuard(pid int) (*Guard, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("guard of a single writer: %w", err)
	}
	defer func() { _ = r.Close() }()
	cmd := exec.Command("/proc/self/exe", GuardWord, strconv.Itoa(pid))
	cmd.Stdin, cmd.Env, cmd.SysProcAttr = r, []string{"GOMAXPROCS=1"}, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		_ = w.Close()
		return nil, fmt.Errorf("guard of a single writer: %w", err)
	}
	return &Guard{cmd, w}, nil
}

// Dismiss ends a guard, which may be nil, and leaves its container alone.
func (g *Guard) Dismiss() {
	if g != nil {
		_ = g.cmd.Process.Kill()
		_ = g.cmd.Wait()
		_ = g.line.Close()
	}
}

// GuardMain is the guard's process. Its argument is the ID of the process to kill.
func GuardMain(args []string) int {
	pid := 0
	if len(args) == 1 {
		pid, _ = strconv.Atoi(args[0])
	}
	if pid <= 1 {
		fmt.Fprintln(os.Stderr, GuardWord+" is for the agent's use")
		return 1
	}
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	p, err := os.FindProcess(pid)
	if err != nil {
		return 1
	}
	_, _ = os.Stdin.Read(make([]byte, 1)) // nothing is ever written
	_ = p.Kill()                          // it may have ended
	return 0
}
