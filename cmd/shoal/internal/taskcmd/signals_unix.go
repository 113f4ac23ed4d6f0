//go:build unix

package taskcmd

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/spec"
)

// attachSignals are passed on to a task's own program, besides SIGINT and SIGTERM.
var attachSignals = []os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}

// notifyResize sends a signal to c whenever the terminal's size changes.
func notifyResize(c chan<- os.Signal) { signal.Notify(c, syscall.SIGWINCH) }

func isResize(sig os.Signal) bool { return sig == syscall.SIGWINCH }

// linuxNumber returns the number that a signal of this machine has on a node.
func linuxNumber(sig os.Signal) int32 {
	n, _ := spec.ParseSignal(unix.SignalName(sig.(syscall.Signal))) // Linux has all that are passed on
	return int32(n)
}
