package treesync

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/writes"
)

// at returns a path for a name in an open directory. Whatever happens to the directory's own path, it stays there.
func at(dir *os.File, name string) string { return descriptor(dir) + "/" + name }

// descriptor returns a path that leads to an open file.
func descriptor(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

// open opens a name in a directory without following a link, waiting for a device, or changing its access time.
func open(dir *os.File, name string, flags int) (*os.File, error) {
	flags |= unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC
	fd, err := unix.Openat(int(dir.Fd()), name, flags|unix.O_NOATIME, 0o600)
	if errors.Is(err, unix.EPERM) {
		fd, err = unix.Openat(int(dir.Fd()), name, flags, 0o600)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func lstat(dir *os.File, name string) (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
}

func fstat(f *os.File) (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, unix.Fstat(int(f.Fd()), &st)
}

func isType(mode, kind uint32) bool { return mode&unix.S_IFMT == kind }

// isSparse reports whether a file has holes.
func isSparse(st *unix.Stat_t) bool { return st.Blocks*512 < st.Size }

// diskSize returns how many bytes of a regular file are no holes.
func diskSize(st *unix.Stat_t) int64 { return min(st.Blocks*512, st.Size) }

var zeros [blockSize]byte

func isZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }

// scan calls fn with each block of a file that is no hole, from the block first to the one before end. What was cut
// off meanwhile counts as zeros.
func scan(ctx context.Context, f *os.File, st *unix.Stat_t, first, end int64, buf []byte, fn func(index int64, data []byte) error) error {
	sparse := isSparse(st)
	for offset := first * blockSize; offset/blockSize < end; offset += blockSize {
		if err := ctx.Err(); err != nil {
			return err
		}
		if sparse {
			next, err := unix.Seek(int(f.Fd()), offset, unix.SEEK_DATA)
			if errors.Is(err, unix.ENXIO) || err == nil && (next >= st.Size || next/blockSize >= end) {
				return nil
			}
			if err == nil {
				offset = next - next%blockSize
			}
		}
		data := buf[:min(blockSize, st.Size-offset)]
		n, err := f.ReadAt(data, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if clear(data[n:]); sparse && isZero(data) {
			continue
		}
		if err := fn(offset/blockSize, data); err != nil {
			return err
		}
	}
	return nil
}

// walk calls fn for each file and directory below a directory, once for all its names. It skips what it can't open.
func walk(ctx context.Context, dir *os.File, fn func(dir *os.File, path []string, st *unix.Stat_t) error) error {
	seen := map[inode]bool{}
	var below func(dir *os.File, path []string) error
	below = func(dir *os.File, path []string) error {
		names, _ := dir.Readdirnames(-1)
		for _, name := range names {
			st, err := lstat(dir, name)
			if err != nil {
				continue
			}
			if seen[inodeOf(st)] {
				continue
			}
			if st.Nlink > 1 && !isType(st.Mode, unix.S_IFDIR) {
				seen[inodeOf(st)] = true
			}
			err = fn(dir, append(path, name), st)
			if err == nil && isType(st.Mode, unix.S_IFDIR) && len(path) < MaxDepth {
				if sub, failed := open(dir, name, unix.O_DIRECTORY); failed == nil {
					err = errors.Join(below(sub, append(path, name)), sub.Close())
				}
			}
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
		}
		return nil
	}
	own, err := open(dir, ".", unix.O_DIRECTORY) // with its own position
	if err != nil {
		return err
	}
	defer own.Close()
	return below(own, nil)
}

type inode = writes.Inode

func inodeOf(st *unix.Stat_t) inode { return writes.InodeOf(st) }

func blockCount(size int64) int64 { return size/blockSize + min(size%blockSize, 1) }
