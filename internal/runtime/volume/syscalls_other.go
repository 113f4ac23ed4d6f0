//go:build !linux

package volume

import (
	"errors"

	"golang.org/x/sys/unix"
)

// syncfs flushes all file systems, because only Linux can flush a single one.
func syncfs(int) error { return unix.Sync() }

func mknodat(int, string, uint32, int) error { return errors.ErrUnsupported }

func detach(string) error { return errors.ErrUnsupported }
