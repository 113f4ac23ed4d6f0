//go:build !linux

package control

import (
	"errors"
	"time"
)

// Other systems run no manager. They have this package to read snapshots.

func setUnackedTimeout(uintptr, time.Duration) {}

func swapFiles(string, string) error { return errors.ErrUnsupported }

func reserveRoom(string) error { return errors.ErrUnsupported }
