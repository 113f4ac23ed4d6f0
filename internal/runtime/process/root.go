package process

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// openRoot opens the root directory of a process as a path.
func openRoot(pid int) (int, error) {
	return unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
}

// findIn opens a file of a process as a path, and tells what it is. Links lead to where they do for the process.
// resolve has further flags of openat2(2).
func findIn(pid int, path string, resolve uint64) (fd int, st unix.Stat_t, err error) {
	root, err := openRoot(pid)
	if err != nil {
		return -1, st, err
	}
	defer unix.Close(root)
	fd, err = unix.Openat2(root, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | resolve})
	if err != nil {
		return -1, st, err
	}
	if err := unix.Fstat(fd, &st); err != nil {
		_ = unix.Close(fd)
		return -1, st, err
	}
	return fd, st, nil
}
