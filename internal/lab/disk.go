package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// This file has the disks of Options.DiskBytes: ext4 on a loop device, in memory. The kernel frees one when it is unmounted.

// The requests of ioctl(2) that fsfreeze(8) makes, and the major number of loop devices.
const (
	fiFreeze  = 0xc0045877
	fiThaw    = 0xc0045878
	loopMajor = 7
)

const ballast = "ballast" // the file that fills a disk

// DataDir returns the data directory of the node's agent.
func (n *Node) DataDir() string { return filepath.Join(n.Dir, "data") }

// CanHaveDisks returns why this machine can't make a lab with Options.DiskBytes, or nil if it can.
func CanHaveDisks() error {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		return fmt.Errorf("disks need the program mkfs.ext4: install the package e2fsprogs: %w", err)
	}
	device, err := newLoop(1 << 20)
	if err != nil {
		return fmt.Errorf("disks need loop devices: %w", err)
	}
	return device.Close()
}

// newLoop returns an empty block device, which exists while it is open or mounted.
func newLoop(bytes int64) (*os.File, error) {
	memory, err := unix.MemfdCreate("shoal-lab-disk", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(memory)
	if err := unix.Ftruncate(memory, bytes); err != nil {
		return nil, err
	}
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	for tries := 1; ; tries++ {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}
		device, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		config := unix.LoopConfig{Fd: uint32(memory), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
			return device, nil
		}
		device.Close()
		if !errors.Is(err, unix.EBUSY) || tries == 100 { // EBUSY: another process has taken the device
			return nil, fmt.Errorf("set up %s: %w", device.Name(), err)
		}
	}
}

// mountDisk puts a new disk in place of a node's data directory, with the files that are there now. It does nothing in a
// lab without disks.
func (l *Lab) mountDisk(ctx context.Context, n *Node) error {
	if l.DiskBytes == 0 {
		return nil
	}
	if err := os.MkdirAll(n.DataDir(), 0o755); err != nil {
		return err
	}
	device, err := newLoop(l.DiskBytes)
	if err != nil {
		return fmt.Errorf("%s: make its disk: %w", n.Name, err)
	}
	defer device.Close()
	mkfs := exec.CommandContext(ctx, "mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-d", n.DataDir(), device.Name())
	if out, err := mkfs.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: mkfs.ext4: %w: %s", n.Name, err, strings.TrimSpace(string(out)))
	}
	if err := errors.Join(unmountBelow(n.Dir), os.RemoveAll(n.DataDir()), os.Mkdir(n.DataDir(), 0o755)); err != nil {
		return err
	}
	if err := unix.Mount(device.Name(), n.DataDir(), "ext4", unix.MS_NOATIME, "errors=remount-ro"); err != nil {
		return fmt.Errorf("%s: mount its disk: %w", n.Name, err)
	}
	return os.Remove(filepath.Join(n.DataDir(), "lost+found"))
}

// onDisk calls fn with the root directory and the name of a node's disk. It fails unless the data directory is the mount
// point of a loop device, because the faults hit a whole file system, and must never hit the machine's own.
func (l *Lab) onDisk(node string, fn func(root *os.File, device string) error) error {
	n, err := l.find(node)
	if err != nil {
		return err
	}
	root, err := os.Open(n.DataDir())
	if err != nil {
		return err
	}
	defer root.Close()
	var disk, parent unix.Stat_t
	if err := errors.Join(unix.Fstat(int(root.Fd()), &disk), unix.Stat(n.Dir, &parent)); err != nil {
		return err
	}
	if l.DiskBytes == 0 || disk.Dev == parent.Dev || unix.Major(disk.Dev) != loopMajor {
		return fmt.Errorf("%s has no disk of its own: make the lab with Options.DiskBytes", node)
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", loopMajor, unix.Minor(disk.Dev)))
	if err == nil {
		err = fn(root, filepath.Base(device))
	}
	if err != nil {
		return fmt.Errorf("%s: its disk: %w", node, err)
	}
	return nil
}

// StallDisk makes all writes to a node's disk wait, until [Lab.ResumeDisk]. A process can't end while it waits, so
// killing the node or its agent also ends the stall.
func (l *Lab) StallDisk(node string) error {
	return l.onDisk(node, func(root *os.File, _ string) error { return unix.IoctlSetInt(int(root.Fd()), fiFreeze, 0) })
}

// ResumeDisk ends a stall, if there is one.
func (l *Lab) ResumeDisk(node string) error {
	return l.onDisk(node, func(root *os.File, _ string) error {
		if err := unix.IoctlSetInt(int(root.Fd()), fiThaw, 0); !errors.Is(err, unix.EINVAL) {
			return err
		}
		return nil
	})
}

// FillDisk takes all free space of a node's disk, until [Lab.FreeDisk].
func (l *Lab) FillDisk(node string) error {
	return l.onDisk(node, func(root *os.File, _ string) error {
		f, err := os.OpenFile(filepath.Join(root.Name(), ballast), os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		defer f.Close()
		for end, step := int64(0), l.DiskBytes; step > 0; {
			switch err := unix.Fallocate(int(f.Fd()), 0, end, step); {
			case err == nil:
				end += step
			case errors.Is(err, unix.ENOSPC):
				step /= 2
			default:
				return err
			}
		}
		return nil
	})
}

// FreeDisk gives back the space that [Lab.FillDisk] took.
func (l *Lab) FreeDisk(node string) error {
	return l.onDisk(node, func(root *os.File, _ string) error { return os.RemoveAll(filepath.Join(root.Name(), ballast)) })
}

// BreakDisk makes a node's disk read-only, as ext4 does after an error. That includes files that are open. It lasts until
// [Lab.RepairDisk].
func (l *Lab) BreakDisk(node string) error {
	return l.onDisk(node, func(_ *os.File, device string) error {
		return os.WriteFile(filepath.Join("/sys/fs/ext4", device, "trigger_fs_error"), []byte("a fault of a Shoal lab"), 0)
	})
}

// RepairDisk cuts a node's power, and boots it with its files on a disk that works. ext4 needs a new mount after an error.
func (l *Lab) RepairDisk(ctx context.Context, node string) error {
	n, err := l.find(node)
	if err != nil {
		return err
	}
	if err := l.PowerCut(ctx, node); err != nil {
		return err
	}
	if err := l.mountDisk(ctx, n); err != nil {
		return err
	}
	return l.Start(ctx, node)
}

// Reinstall cuts a node's power, and boots it with an empty data directory. It keeps its name and address, and is in no
// cluster.
func (l *Lab) Reinstall(ctx context.Context, node string) error {
	n, err := l.find(node)
	if err != nil {
		return err
	}
	if err := l.PowerCut(ctx, node); err != nil {
		return err
	}
	if err := errors.Join(unmountBelow(n.Dir), os.RemoveAll(n.DataDir())); err != nil {
		return fmt.Errorf("%s: erase its disk: %w", node, err)
	}
	if err := l.mountDisk(ctx, n); err != nil {
		return err
	}
	return l.Start(ctx, node)
}
