// Package disk guards the agent's data directory: it locks it, and tracks the files that can't be saved there.
package disk

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// DirLock keeps a second agent away from a data directory. It goes with the process,
// whatever ends that.
type DirLock struct{ dir, file *os.File }

// LockDir locks the directory itself, which a disk that takes nothing can't refuse. The
// file in it tells people who has it, and was the lock of earlier versions.
func LockDir(dir string) (*DirLock, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	path := filepath.Join(dir, "lock")
	taken := unix.Flock(int(d.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	var f *os.File
	if taken == nil {
		if f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			f, err = os.Open(path)
		}
		if err == nil {
			taken = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		}
	}
	l := &DirLock{d, f}
	if taken != nil {
		l.Close()
		b, _ := os.ReadFile(path)
		return nil, fmt.Errorf("data directory %s is in use by the agent with pid %s: stop it, or give another --data-dir", dir, cmp.Or(strings.TrimSpace(string(b)), "?"))
	}
	if err == nil && f.Truncate(0) == nil {
		_, _ = f.WriteString(strconv.Itoa(os.Getpid()) + "\n")
	}
	return l, nil
}

// Close gives the directory up. Closing the files alone would leave their locks to a child that is just starting.
func (l *DirLock) Close() {
	for _, f := range []*os.File{l.dir, l.file} {
		if f != nil {
			_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
			f.Close()
		}
	}
}
