package nl

import (
	"errors"
	"fmt"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Adopt names a network namespace of another program, given by its file, as Create names a new
// one. Its loopback device is up. The namespace stays until Remove, also without its file.
func Adopt(name, file string) error {
	// O_PATH first: to open a device or a FIFO may block.
	at, err := unix.Open(file, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("network namespace %s: %w", file, err)
	}
	defer unix.Close(at)
	var fs unix.Statfs_t
	if err := unix.Fstatfs(at, &fs); err != nil || fs.Type != unix.NSFS_MAGIC {
		return fmt.Errorf("%s is not a network namespace: use the file of one, like /run/netns/NAME or /proc/PID/ns/net", file)
	}
	fd, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", at), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("network namespace %s: %w", file, err)
	}
	defer unix.Close(fd)
	if kind, err := unix.IoctlRetInt(fd, unix.NS_GET_NSTYPE); err != nil || kind != unix.CLONE_NEWNET {
		return fmt.Errorf("%s is a namespace of another kind than network", file)
	}
	if SameNamespace(file, "/proc/self/ns/net") {
		return fmt.Errorf("%s is the node's own network namespace: a container on the host's network can't be attached", file)
	}
	if err := ensureNetnsDir(); err != nil {
		return err
	}
	path := Path(name)
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o444)
	if err != nil {
		return fmt.Errorf("network namespace %s: %w", name, err)
	}
	f.Close()
	err = unix.Mount(fmt.Sprintf("/proc/self/fd/%d", fd), path, "none", unix.MS_BIND, "")
	if err == nil {
		err = Do(name, func() error {
			lo, err := netlink.LinkByName("lo")
			if err != nil {
				return err
			}
			return netlink.LinkSetUp(lo)
		})
	}
	if err != nil {
		return errors.Join(fmt.Errorf("adopt network namespace %s: %w", file, err), Remove(name))
	}
	return nil
}

// IsNamespace reports whether a file stands for a namespace.
func IsNamespace(file string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(file, &fs) == nil && fs.Type == unix.NSFS_MAGIC
}

// SameNamespace reports whether two files stand for one namespace.
func SameNamespace(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}
