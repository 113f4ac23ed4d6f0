package writes

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// Flush writes a file's dirty pages to the disk. The next write to each of them is reported again.
func Flush(f *os.File) error {
	return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
}

// prove changes a file without a name in each way, and fails unless that is reported. A later kernel or an option of the
// mount may lead a write past the programs.
func (w *Watcher) prove(dir *os.File) error {
	fd, err := unix.Openat(int(dir.Fd()), ".", unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), "probe")
	defer f.Close()
	var st unix.Stat_t
	if err := errors.Join(unix.Fstat(fd, &st), f.Truncate(2*PageSize)); err != nil {
		return err
	}
	w.Follow(InodeOf(&st))
	defer w.Forget(InodeOf(&st))
	write := func() error { _, err := f.WriteAt([]byte{1}, 0); return err }
	store := func() error {
		mapped, err := unix.Mmap(fd, 0, PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		_, err = unix.Getrandom(mapped[:1], 0) // by the kernel, so that a full disk is an error and no signal
		return errors.Join(err, unix.Munmap(mapped))
	}
	written, mapped := (*Change).HasData, func(c *Change) bool { return c.Mapped }
	dirtied := func(c *Change) bool { return c.Mapped && !c.Dirtied.Empty() }
	for _, trial := range []struct {
		what string
		do   func() error
		seen func(*Change) bool
	}{
		{"a write", write, written},
		{"a write through a memory map", store, mapped},
		{"a write to a clean page", func() error { return errors.Join(Flush(f), store()) }, dirtied},
		{"a direct write", func() error { return writeDirectly(fd) }, written},
		{"a new hole", func() error {
			return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, PageSize)
		}, written},
		{"a shorter length", func() error { return f.Truncate(1) }, written},
		{"a new attribute", func() error { return unix.Fsetxattr(fd, "user.probe", nil, 0) }, nil},
		{"a new mode", func() error { return f.Chmod(0o400) }, nil},
	} {
		err := trial.do()
		if errors.Is(err, unix.EOPNOTSUPP) { // then no program can do that, either
			continue
		}
		if err != nil {
			return fmt.Errorf("try %s: %w", trial.what, err)
		}
		changes, complete := w.Take()
		c := changes[InodeOf(&st)]
		missed := c == nil && w.SeesInodes()
		if trial.seen != nil {
			missed = c == nil || !trial.seen(c)
		}
		if missed && complete {
			return errors.New("it misses " + trial.what)
		}
	}
	return nil
}

func writeDirectly(fd int) error {
	direct, err := unix.Open("/proc/self/fd/"+strconv.Itoa(fd), unix.O_WRONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(direct)
	aligned, err := unix.Mmap(-1, 0, PageSize, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	_, err = unix.Pwrite(direct, aligned, PageSize)
	return errors.Join(err, unix.Munmap(aligned))
}
