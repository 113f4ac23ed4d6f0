package inodeflags

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Get returns the flags of an open regular file or directory. On a file system without flags there are none.
func Get(f *os.File) (Flags, error) {
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	for _, none := range []error{unix.ENOTTY, unix.EOPNOTSUPP, unix.ENOSYS, unix.EINVAL} {
		if errors.Is(err, none) {
			return 0, nil
		}
	}
	return Flags(flags), err
}

func set(f *os.File, flags Flags) error {
	err := unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags))
	if errors.Is(err, unix.ENOTTY) {
		return unix.EOPNOTSUPP
	}
	return err
}

// unlock is Unlock for a name in a directory, or in the working directory if that is nil.
func unlock(dir *os.File, name string) error {
	at := unix.AT_FDCWD
	if dir != nil {
		at = int(dir.Fd())
	}
	var st unix.Stat_t
	err := unix.Fstatat(at, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	kind := st.Mode & unix.S_IFMT
	if err != nil || kind != unix.S_IFREG && kind != unix.S_IFDIR {
		return err
	}
	fd, err := unix.Openat(at, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %q: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	if err := Change(f, Locks, 0); err != nil {
		return fmt.Errorf("clear the flags %s of %q: %w", Locks, name, err)
	}
	if kind != unix.S_IFDIR {
		return nil
	}
	names, err := f.Readdirnames(-1)
	for _, name := range names {
		if err := unlock(f, name); err != nil {
			return err
		}
	}
	return err
}
