package taskcmd

import (
	"os"
	"syscall"
)

// attachSignals are passed on to a task's own program, besides SIGINT and SIGTERM.
var attachSignals = []os.Signal{syscall.SIGHUP, syscall.SIGQUIT}

// notifyResize does nothing: Windows has no signal for a change of the terminal's size.
func notifyResize(chan<- os.Signal) {}

func isResize(os.Signal) bool { return false }

// linuxNumber returns the number that a signal has on a node. Go gives Windows the numbers of Linux.
func linuxNumber(sig os.Signal) int32 { return int32(sig.(syscall.Signal)) }
