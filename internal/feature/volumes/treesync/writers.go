package treesync

import (
	"errors"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// showsAllWrites reports whether the stamp of a file that nobody has open for writing changes with the next write, also
// through a memory mapping. tmpfs, ZFS and file servers, for instance, don't promise that.
func showsAllWrites(f *os.File) bool {
	known := []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC}
	return slices.Contains(known, fileSystem(f))
}

func fileSystem(f *os.File) uint32 {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return 0
	}
	return uint32(fs.Type)
}

// writers is what is known of the programs that can write to a file.
type writers int

const (
	writersUnknown writers = iota
	writersNone
	writersSome
)

// writersOf tells whether a file is open for writing. That includes a shared mapping, and a request of AIO or io_uring
// that is in flight, also after the program has closed its descriptor. The kernel grants a read lease only without all
// of these. The lease is given back at once.
func writersOf(f *os.File) writers {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	switch {
	case errors.Is(err, unix.EAGAIN):
		return writersSome
	case err != nil:
		return writersUnknown
	}
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // closing the file ends it, too
	return writersNone
}

// moveExtent is the argument of EXT4_IOC_MOVE_EXT.
type moveExtent struct {
	_, donor        uint32
	_, _, length, _ uint64
}

// ext4MoveExtent is _IOWR('f', 15, struct move_extent).
const ext4MoveExtent = 0xc028660f

// awaitDirectWrites waits for the end of the direct writes to a file that AIO or io_uring has begun. These go on while
// their program is frozen, and Linux has no call that only waits for them. But ext4 waits before it moves extents, and
// XFS before it shares them. So this moves no extent, or shares one block, with a file that has no name. On Btrfs each
// read waits.
//
// Where this fails, the copy may have only a part of a write that nobody has acknowledged, as after a power failure.
func awaitDirectWrites(dir, f *os.File) {
	kind := fileSystem(f)
	if kind != unix.EXT4_SUPER_MAGIC && kind != unix.XFS_SUPER_MAGIC {
		return
	}
	other, err := open(dir, ".", unix.O_TMPFILE|unix.O_RDWR)
	if err != nil {
		return
	}
	defer other.Close()
	if kind == unix.XFS_SUPER_MAGIC {
		// Without a length it shares all up to the file's end: at most the last block.
		var st unix.Stat_t
		if unix.Fstat(int(f.Fd()), &st) == nil && st.Size > 0 {
			last := (st.Size - 1) &^ (int64(st.Blksize) - 1)
			_ = unix.IoctlFileCloneRange(int(other.Fd()), &unix.FileCloneRange{Src_fd: int64(f.Fd()), Src_offset: uint64(last)})
		}
		return
	}
	fd, err := unix.Open(descriptor(f), unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	_ = other.Truncate(pageSize) // ext4 refuses an empty file before it waits
	nothing := moveExtent{donor: uint32(other.Fd()), length: 0}
	_, _, _ = unix.Syscall(unix.SYS_IOCTL, uintptr(fd), ext4MoveExtent, uintptr(unsafe.Pointer(&nothing)))
}
