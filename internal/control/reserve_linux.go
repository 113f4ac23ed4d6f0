package control

import (
	"os"

	"golang.org/x/sys/unix"
)

// logReserve is the room that the log keeps for itself, in bytes. It lasts for some ten thousand small changes.
const logReserve = 16 << 20

// reserveRoom allocates blocks beyond the end of the log's file. No other file can take them, so a manager on a full
// disk can still stop what fills it. A file system that copies on write doesn't keep that promise.
func reserveRoom(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var file unix.Stat_t
	var disk unix.Statfs_t
	if err := unix.Fstat(int(f.Fd()), &file); err != nil {
		return err
	}
	if err := unix.Fstatfs(int(f.Fd()), &disk); err != nil {
		return err
	}
	block := uint64(disk.Bsize)
	want := file.Size + int64(min(logReserve, disk.Blocks*block/16))
	// On a nearly full disk it leaves the rest to the other files.
	if lacks := want - file.Blocks*512; lacks <= 0 || uint64(2*lacks) > disk.Bavail*block {
		return nil
	}
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, want)
}
