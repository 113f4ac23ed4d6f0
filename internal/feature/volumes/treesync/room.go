package treesync

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"
)

// A copy leaves a twentieth of its disk's bytes and inodes free for other programs, or at least these.
const (
	spareBytes  = 256 << 20
	spareInodes = 10_000
)

// usage is what files take of a disk.
type usage struct{ Bytes, Inodes int64 }

// measure returns how many bytes a directory's files have, and about what they take of a disk with blocks of a page.
// It calls alive for each file.
func measure(ctx context.Context, root *os.File, alive func() error) (size int64, disk usage, err error) {
	err = walk(ctx, root, func(_ *os.File, path []string, st *unix.Stat_t) error {
		const entry, shortLink = 16, 60 // what a name takes beside its bytes; a link's target that fits into its inode
		disk.Inodes++
		disk.Bytes += entry + int64(len(path[len(path)-1]))
		switch {
		case isType(st.Mode, unix.S_IFREG):
			size += diskSize(st)
			disk.Bytes += (diskSize(st) + pageSize - 1) / pageSize * pageSize
		case isType(st.Mode, unix.S_IFDIR), st.Size >= shortLink:
			disk.Bytes += pageSize
		}
		return alive()
	})
	return size, disk, err
}

// hasRoom fails if so much more would fill a disk, which other programs need, too.
func hasRoom(dir *os.File, need usage) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &fs); err != nil {
		return err
	}
	free, keep := int64(fs.Bavail)*int64(fs.Bsize), min(spareBytes, int64(fs.Blocks)*int64(fs.Bsize)/20)
	if fs.Blocks > 0 && need.Bytes > 0 && need.Bytes > free-keep {
		size := func(n int64) string { return units.HumanSize(float64(n)) }
		return fmt.Errorf("%w: the copy needs %s more, %s are free, and %s must stay free",
			unix.ENOSPC, size(need.Bytes), size(free), size(keep))
	}
	spare := min(spareInodes, fs.Files/20)
	if fs.Files > 0 && need.Inodes > 0 && uint64(need.Inodes)+spare > fs.Ffree {
		return fmt.Errorf("%w: the copy needs %d more inodes, %d are free, and %d must stay free",
			unix.ENOSPC, need.Inodes, fs.Ffree, spare)
	}
	return nil
}

// hasRoomForName is hasRoom for a name that a directory may not have yet.
func hasRoomForName(dir *os.File, name string) error {
	err := hasRoom(dir, usage{Bytes: pageSize, Inodes: 1})
	if err != nil {
		if _, missing := lstat(dir, name); missing == nil {
			return nil
		}
	}
	return err
}

// HasRoom fails if so many more bytes would fill the disk of a directory.
func HasRoom(path string, bytes int64) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return hasRoom(dir, usage{Bytes: bytes})
}

// ContentsOf is Source.Contents for a directory that no round has seen.
func ContentsOf(ctx context.Context, top string) (c Contents, err error) {
	root, err := os.Open(top)
	if err != nil {
		return c, err
	}
	defer root.Close()
	err = walk(ctx, root, func(dir *os.File, path []string, st *unix.Stat_t) error {
		if isType(st.Mode, unix.S_IFREG) {
			c.add(diskSize(st), birthOf(dir, path[len(path)-1]), func() string { return filepath.Join(top, filepath.Join(path...)) })
		}
		return nil
	})
	return c, err
}
