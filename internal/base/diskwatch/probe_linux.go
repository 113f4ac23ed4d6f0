package diskwatch

import (
	"errors"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	block = 4096
	// lowRoom is the free space, in bytes, below which each probe writes. Only a write shows whether the disk is full,
	// because root may use blocks that statfs(2) leaves out.
	lowRoom = 512 << 10
	// leastRoom is what such a probe writes: about what a new task needs.
	leastRoom = 64 << 10
)

// probe uses the disk of a directory once. It writes only if write is set, or the disk is nearly full.
func probe(dir, file string, write bool) error {
	// The kernel asks for write access before it looks the name up. So this waits on a frozen file system, and fails
	// on a read-only one.
	if err := unix.Rmdir(filepath.Join(dir, ".no-such-directory")); errors.Is(err, unix.EROFS) || errors.Is(err, unix.EIO) {
		return err
	}
	if err := readDevice(filepath.Join(dir, file)); errors.Is(err, unix.EIO) {
		return err
	}
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return err
	}
	switch {
	case st.Blocks > 0 && st.Bavail*uint64(st.Bsize) < lowRoom:
		return writeNameless(dir, leastRoom)
	case st.Files > 0 && st.Ffree == 0:
		err := writeNameless(dir, leastRoom)
		if errors.Is(err, unix.ENOSPC) {
			return ErrNoInodes
		}
		return err
	case write:
		return writeNameless(dir, block)
	}
	return nil
}

// readDevice reads a block of a file past the page cache, so it waits for a device that is gone.
func readDevice(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECT|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	buf := make([]byte, 2*block)
	skip := -uintptr(unsafe.Pointer(&buf[0])) % block // O_DIRECT needs an aligned buffer
	_, err = unix.Pread(fd, buf[skip:][:block], 0)
	return err
}

// writeNameless creates a file, removes its name, writes it, and waits until the disk has it.
func writeNameless(dir string, size int) error {
	name := filepath.Join(dir, ".disk-probe")
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.Remove(name); err != nil {
		return err
	}
	if _, err := f.Write(make([]byte, size)); err != nil {
		return err
	}
	return f.Sync()
}
