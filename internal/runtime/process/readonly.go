package process

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// makeReadOnly makes what is mounted at a directory, and below it, read-only. Where
// nothing is mounted there is nothing to do.
func makeReadOnly(dir string) error {
	err := unix.MountSetattr(unix.AT_FDCWD, dir, unix.AT_RECURSIVE, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	if errors.Is(err, unix.ENOSYS) { // before Linux 5.12
		return remountReadOnly(dir)
	}
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// mountFlags are the flags of a mount that a remount must repeat, or it drops them
// (mount(2), MS_REMOUNT), as mountinfo calls them.
var mountFlags = map[string]uintptr{
	"nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "noatime": unix.MS_NOATIME,
	"nodiratime": unix.MS_NODIRATIME, "relatime": unix.MS_RELATIME,
}

// remountReadOnly is makeReadOnly, mount by mount.
func remountReadOnly(dir string) error {
	all, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return err
	}
	for _, m := range all {
		opts, flags := strings.Split(m.Options, ","), uintptr(0)
		if slices.Contains(opts, "ro") {
			continue
		}
		for _, o := range opts {
			flags |= mountFlags[o]
		}
		err := unix.Mount("", m.Mountpoint, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|flags, "")
		// What another mount covers can't be reached, by anybody.
		if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("remount %s: %w", m.Mountpoint, err)
		}
	}
	return nil
}
