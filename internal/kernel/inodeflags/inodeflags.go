// Package inodeflags reads and sets the flags of chattr(1), and removes files that such flags protect.
package inodeflags

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// Flags is a set of an inode's flags, with Linux's numbers.
type Flags uint32

// Flags and groups of them.
const (
	Sync      Flags = 0x8
	Immutable Flags = 0x10
	Append    Flags = 0x20
	NoDump    Flags = 0x40
	NoAtime   Flags = 0x80
	DirSync   Flags = 0x10000
	Verity    Flags = 0x100000
	Casefold  Flags = 0x40000000

	// Locks keep even root from changing or removing a file.
	Locks = Immutable | Append
	// Behaviour has the flags that can be set, and whose effect programs see.
	Behaviour = Locks | Sync | NoDump | NoAtime | DirSync | Casefold
	// Hints only tell a file system how to store a file: s, u, c, m, j, t, T and C of chattr(1).
	Hints Flags = 0x1 | 0x2 | 0x4 | 0x400 | 0x4000 | 0x8000 | 0x20000 | 0x800000
)

// String returns the letters that lsattr(1) prints, without those of hints.
func (f Flags) String() string {
	var b strings.Builder
	for i, flag := range []Flags{Sync, DirSync, Immutable, Append, NoDump, NoAtime, Casefold, Verity} {
		if f&flag != 0 {
			b.WriteByte("SDiadAFV"[i])
		}
	}
	return b.String()
}

// Change sets the flags of a mask as they are in want, and leaves the others.
func Change(f *os.File, mask, want Flags) error {
	was, err := Get(f)
	next := was&^mask | want&mask
	if err != nil || next == was {
		return err
	}
	if err := set(f, next); err != nil {
		return err
	}
	if now, err := Get(f); err != nil || now&mask == want&mask {
		return err
	}
	return errors.ErrUnsupported
}

// Unlock clears the Locks of a file, or of a directory and all below it. It follows no link.
func Unlock(path string) error { return unlock(nil, path) }

// RemoveAll is os.RemoveAll, also for files that have Locks.
func RemoveAll(path string) error {
	err := os.RemoveAll(path)
	if !errors.Is(err, syscall.EPERM) {
		return err
	}
	if failed := Unlock(path); failed != nil && !errors.Is(failed, fs.ErrNotExist) {
		return errors.Join(err, failed)
	}
	return os.RemoveAll(path)
}
