package restic

import "syscall"

// endsWithThread has a program killed when the thread ends that has started it.
func endsWithThread() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
}
