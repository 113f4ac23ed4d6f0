package container

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/spec"
)

const (
	defaultTmpfsMode = 0o1777
	mountPointMode   = 0o755 // of a directory that runc creates
)

// tmpfsMode returns the mode that a place's tmpfs should have, given the mode that it has.
//
// Older versions of runc give a tmpfs the mode of the directory below it. That is the image's directory, or after a
// restart the mount point that runc itself has created. The user's mode only adds to the image's, because running
// services may rely on that. A mode that denies the owner anything adds nothing: YAML has read it as decimal.
func tmpfsMode(p place, has uint32) uint32 {
	asked := p.user.Mode
	switch {
	case !p.inImage && has == mountPointMode:
		return cmp.Or(asked, defaultTmpfsMode)
	case asked&0o700 == 0o700:
		return has | asked
	}
	return has
}

// markInImage records which places exist among the image's files in root.
func markInImage(ps []place, root string) {
	for i := range ps {
		_, err := os.Lstat(filepath.Join(root, ps[i].Destination))
		ps[i].inImage = err == nil
	}
}

// setTmpfsModes corrects the mode of each writable tmpfs of a container whose program hasn't started.
// root is the container's root directory.
func setTmpfsModes(root string, ps []place) (err error) {
	for _, p := range ps {
		if p.user == nil || p.user.Type != spec.MountTmpfs || p.user.ReadOnly {
			continue
		}
		if failed := setTmpfsMode(root, p); failed != nil {
			err = errors.Join(err, fmt.Errorf("tmpfs at %s: %w", p.as, failed))
		}
	}
	return err
}

func setTmpfsMode(root string, p place) error {
	dir, err := os.Open(root)
	if err != nil {
		return err
	}
	defer dir.Close()
	// Another container could put a link into a volume above the place.
	fd, err := unix.Openat2(int(dir.Fd()), p.Destination, &unix.OpenHow{
		Flags: unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_SYMLINKS,
	})
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Fstat(fd, &st), unix.Fstatfs(fd, &fs)); err != nil {
		return err
	}
	if fs.Type != unix.TMPFS_MAGIC {
		return errors.New("another file system is mounted there")
	}
	return unix.Fchmod(fd, tmpfsMode(p, st.Mode&0o7777))
}
