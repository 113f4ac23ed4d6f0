package process

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	goruntime "runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	profileFile = "seccomp.json" // in a task's directory
	traceWait   = 2 * time.Second
)

// profile is the seccomp profile of a container as its first process has it: the program for
// the kernel that the container's runtime made of it.
type profile struct {
	PID     int               `json:"pid"`
	Started string            `json:"started"` // when that process was
	Filter  []unix.SockFilter `json:"filter"`
}

// openProfile opens the profile of a container, whose first process is pid, for readProfile. It
// is kept in the task's directory: to read it the process is stopped for an instant, and some
// system calls of a program end by that. It is empty where the kernel tells nobody: without
// CONFIG_CHECKPOINT_RESTORE, with kernel.yama.ptrace_scope=3, or if the agent itself has a
// profile, which its commands have then, too.
func openProfile(dir string, pid int) (*os.File, error) {
	file, want := filepath.Join(dir, profileFile), profile{PID: pid, Started: startOf(pid)}
	for limit := time.Now().Add(traceWait); ; time.Sleep(5 * time.Millisecond) {
		var have profile
		if err := readJSON(file, &have); err == nil && have.PID == pid && have.Started == want.Started {
			return os.Open(file)
		}
		f, err := filterOf(pid)
		if err == nil {
			want.Filter = f
			b, err := json.Marshal(want)
			if err != nil {
				return nil, err
			}
			mine := fmt.Sprintf("%s.%d", file, os.Getpid()) // others may do the same
			defer os.Remove(mine)
			if err := os.WriteFile(mine, b, 0o600); err != nil {
				return nil, err
			}
			if err := os.Rename(mine, file); err != nil {
				return nil, err
			}
			continue
		}
		// EPERM: perhaps another command's look, which is short.
		if err != syscall.EPERM || time.Now().After(limit) || !traced(pid) {
			return os.Open(os.DevNull)
		}
	}
}

// readProfile reads what openProfile opened.
func readProfile(f *os.File) ([]unix.SockFilter, error) {
	var p profile
	if err := json.NewDecoder(f).Decode(&p); err != nil && err != io.EOF {
		return nil, fmt.Errorf("the container's seccomp profile: %w", err)
	}
	return p.Filter, nil
}

// filterOf asks the kernel for the first seccomp filter of a process: others are its own doing.
func filterOf(pid int) (f []unix.SockFilter, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		// The thread ends with this function, and so, whatever happens, does the tracing.
		goruntime.LockOSThread()
		f, err = traceFilter(pid)
	}()
	<-done
	return f, err
}

func traceFilter(pid int) ([]unix.SockFilter, error) {
	if err := unix.PtraceSeize(pid); err != nil {
		return nil, err
	}
	if err := unix.PtraceInterrupt(pid); err != nil {
		return nil, err
	}
	var ws syscall.WaitStatus
	for limit := time.Now().Add(traceWait); ; time.Sleep(50 * time.Microsecond) {
		got, err := syscall.Wait4(pid, &ws, syscall.WNOHANG|syscall.WALL, nil)
		if got == pid {
			break
		}
		if err != nil && err != syscall.EINTR {
			return nil, err
		}
		if time.Now().After(limit) {
			return nil, syscall.ETIMEDOUT // a process that is frozen, or waits for a disk
		}
	}
	if !ws.Stopped() {
		return nil, syscall.ESRCH
	}
	defer func() {
		sig := uintptr(0)
		if uint32(ws)>>16 == 0 { // it stopped for a signal, which it is to get
			sig = uintptr(ws.StopSignal())
		}
		_, _, _ = unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_DETACH, uintptr(pid), 0, sig, 0, 0)
	}()
	n, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_SECCOMP_GET_FILTER, uintptr(pid), 0, 0, 0, 0)
	if errno == unix.ENOENT || errno == 0 && n == 0 {
		return nil, nil // it has none
	}
	if errno != 0 {
		return nil, errno
	}
	f := make([]unix.SockFilter, n)
	if _, _, errno = unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_SECCOMP_GET_FILTER, uintptr(pid), 0, uintptr(unsafe.Pointer(&f[0])), 0, 0); errno != 0 {
		return nil, errno
	}
	return f, nil
}

// traced tells whether a process is being traced.
func traced(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return err == nil && !bytes.Contains(b, []byte("\nTracerPid:\t0\n"))
}

// startOf is when a process was started, in the kernel's ticks (proc(5): the 22nd field of
// stat); empty when it is gone.
func startOf(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	f := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(f) < 20 {
		return ""
	}
	return string(f[19])
}
