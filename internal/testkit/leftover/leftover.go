// Package leftover removes what tests that were killed have left on a machine: nothing of theirs
// ran at their end. The next run does it.
package leftover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// dir has a file for each name that is in use, locked by its process: the kernel unlocks it when
// that ends, however it ends.
var dir = "/run/shoal-tests"

// Hold notes that this process makes things of a kind under a name, until release is called.
func Hold(kind, name string) (release func(), err error) {
	var f *os.File
	err = alone(kind, func() error {
		f, err = os.OpenFile(filepath.Join(dir, kind, name), os.O_CREATE|os.O_RDWR|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	})
	if err != nil {
		return nil, fmt.Errorf("note %s %s for its removal: %w", kind, name, err)
	}
	return func() {
		_ = alone(kind, func() error {
			defer f.Close()
			return os.Remove(f.Name())
		})
	}, nil
}

// Sweep has remove take away what processes that have ended held. What it can't remove is tried
// again by the next run.
func Sweep(kind string, remove func(name string) error) error {
	return alone(kind, func() error {
		es, err := os.ReadDir(filepath.Join(dir, kind))
		errs := []error{err}
		for _, e := range es {
			errs = append(errs, sweep(filepath.Join(dir, kind, e.Name()), func() error { return remove(e.Name()) }))
		}
		return errors.Join(errs...)
	})
}

func sweep(path string, remove func() error) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil // it was released just now
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil // its process runs
	}
	if err := remove(); err != nil {
		return err
	}
	return os.Remove(path)
}

// alone runs fn while no other process holds or sweeps names of the kind.
func alone(kind string, fn func() error) error {
	if err := os.MkdirAll(filepath.Join(dir, kind), 0o755); err != nil {
		return err
	}
	l, err := os.OpenFile(filepath.Join(dir, kind+".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer l.Close()
	if err := unix.Flock(int(l.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	return fn()
}
