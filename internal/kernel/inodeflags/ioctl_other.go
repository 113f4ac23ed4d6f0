//go:build !linux

package inodeflags

import (
	"errors"
	"os"
)

// Get returns no flags, because only Linux has them.
func Get(*os.File) (Flags, error) { return 0, nil }

func set(*os.File, Flags) error { return errors.ErrUnsupported }

func unlock(*os.File, string) error { return nil }
