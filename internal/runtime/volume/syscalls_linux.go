package volume

import "golang.org/x/sys/unix"

func syncfs(fd int) error { return unix.Syncfs(fd) }

func mknodat(dir int, name string, mode uint32, dev int) error {
	return unix.Mknodat(dir, name, mode, dev)
}

// detach unmounts dir, even if it is in use.
func detach(dir string) error { return unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) }
