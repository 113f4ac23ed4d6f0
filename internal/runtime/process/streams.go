package process

import (
	"math"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownStreams gives a program's user the pipes or the terminal that are its standard
// streams, which this process has, too. Who opens /dev/stdout opens the pipe anew, and
// needs to own it: nginx, HAProxy and PHP-FPM log there.
func ownStreams(c *syscall.Credential) {
	if c == nil {
		return
	}
	for fd := range 3 {
		var st unix.Stat_t
		if unix.Fstat(fd, &st) != nil || st.Uid == c.Uid {
			continue
		}
		_, notTerminal := unix.IoctlGetTermios(fd, unix.TCGETS)
		if kind := st.Mode & unix.S_IFMT; kind == unix.S_IFIFO || kind == unix.S_IFCHR && notTerminal == nil {
			_ = unix.Fchown(fd, int(c.Uid), -1) // who can't be given it has it by number
		}
	}
}

// closeRest has this process's other files end with its next execve(2), and not be its
// program's: whoever started the agent may have left it some.
func closeRest() {
	if unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) == nil {
		return
	}
	files, _ := os.ReadDir("/proc/self/fd") // before Linux 5.11
	for _, f := range files {
		if fd, err := strconv.Atoi(f.Name()); err == nil && fd > 2 {
			unix.CloseOnExec(fd)
		}
	}
}
