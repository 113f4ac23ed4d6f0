package process

import (
	"fmt"
	"os"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"
)

// openTerminal makes a terminal for a command in a task, whose first process is pid. That
// of a container comes from the container's own /dev/pts, where programs look for its name
// (ttyname(3)); if none can be had there it is one of the node's.
func openTerminal(pid int, container bool) (master, slave *os.File, err error) {
	if container {
		if master, slave, err = terminalIn(pid); err == nil {
			return master, slave, nil
		}
	}
	return pty.Open()
}

func terminalIn(pid int) (master, slave *os.File, err error) {
	fd, st, err := findIn(pid, "dev/pts/ptmx", 0)
	if err != nil {
		return nil, nil, err
	}
	defer unix.Close(fd)
	// The container may have another file there, which is not to be opened.
	if st.Mode&unix.S_IFMT != unix.S_IFCHR || st.Rdev != unix.Mkdev(5, 2) {
		return nil, nil, fmt.Errorf("/dev/pts/ptmx of process %d is not a terminal multiplexer", pid)
	}
	if master, err = os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	rc, err := master.SyscallConn()
	if err == nil {
		cerr := rc.Control(func(m uintptr) {
			if err = unix.IoctlSetPointerInt(int(m), unix.TIOCSPTLCK, 0); err != nil {
				return
			}
			s, _, errno := unix.Syscall(unix.SYS_IOCTL, m, unix.TIOCGPTPEER, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC)
			if errno != 0 {
				err = errno
				return
			}
			slave = os.NewFile(s, "terminal")
		})
		if err == nil {
			err = cerr
		}
	}
	if err != nil {
		master.Close()
		return nil, nil, fmt.Errorf("terminal: %w", err)
	}
	return master, slave, nil
}
