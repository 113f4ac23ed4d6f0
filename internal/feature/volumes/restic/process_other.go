//go:build !linux

package restic

import "syscall"

// endsWithThread does nothing, because agents run only on Linux.
func endsWithThread() *syscall.SysProcAttr { return nil }
