package volume

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// bindTree mounts a directory at another one, with all that is mounted below it now or later. The new mounts are
// slaves: otherwise, unmounting them would also unmount the originals below the directory.
func bindTree(from, to string) error {
	err := attachSlave(from, to)
	if errors.Is(err, unix.ENOSYS) { // before Linux 5.12
		if err = unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, ""); err == nil {
			err = unix.Mount("", to, "", unix.MS_SLAVE|unix.MS_REC, "")
		}
	}
	if err != nil {
		return fmt.Errorf("mount %s at %s: %w", from, to, err)
	}
	return nil
}

// attachSlave makes the mounts slaves before it attaches them. So the copies that other mount namespaces get are
// unmounted with them, and keep no disk busy.
func attachSlave(from, to string) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, from, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(tree) }() // the mounts stay where they are attached
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &unix.MountAttr{Propagation: unix.MS_SLAVE})
	if err != nil {
		return err
	}
	return unix.MoveMount(tree, "", unix.AT_FDCWD, to, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
}
