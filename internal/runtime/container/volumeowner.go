package container

import (
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/moby/sys/user"
)

// uidIn returns the number of USER[:GROUP] in the image whose files are in root. It returns 0 for an unknown user.
func uidIn(root, who string) int {
	name, _, _ := strings.Cut(who, ":")
	if uid, err := strconv.Atoi(name); err == nil || name == "" {
		return uid
	}
	u, _ := oci.UserFromPath(root, func(u user.User) bool { return u.Name == name })
	return u.Uid
}

// keepOwner keeps a container's user from being locked out of an empty volume that belongs to that user. The volume
// is about to get the owner and mode of filled, the copy of the image's directory. If only root can write there,
// filled gets the volume's owner and group, and the permissions of both.
func keepOwner(volume, filled string, uid int) error {
	if uid == 0 {
		return nil
	}
	old, err := os.Stat(volume)
	if err != nil {
		return err
	}
	image, err := os.Stat(filled)
	if err != nil {
		return err
	}
	owner := old.Sys().(*syscall.Stat_t)
	if int(owner.Uid) != uid || image.Sys().(*syscall.Stat_t).Uid != 0 || image.Mode()&0o022 != 0 {
		return nil
	}
	if err := os.Chown(filled, uid, int(owner.Gid)); err != nil {
		return err
	}
	return os.Chmod(filled, old.Mode()|image.Mode())
}
