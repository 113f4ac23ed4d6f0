package volume

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
)

// Scratch returns an empty directory on the volumes' disk, and the function that removes it. After a crash, Sweep
// removes it.
func (s *Store) Scratch() (dir string, remove func() error, err error) { return s.ScratchIn("") }

// ScratchIn is Scratch below another directory than the store's, unless parent is empty. A link in the store's
// directory leads Sweep there.
func (s *Store) ScratchIn(parent string) (dir string, remove func() error, err error) {
	name := gonePrefix + "scratch-" + rand.Text()
	top := filepath.Join(s.Dir, name)
	remove = func() error {
		defer s.scratch.Delete(name)
		return s.removeLeftover(name)
	}
	s.scratch.Store(name, true)
	if parent != "" {
		link := top
		top = filepath.Join(parent, name)
		if err = os.Symlink(top, link); err == nil {
			err = os.Mkdir(top, 0o700) // and not its parents, which may stand for a disk that isn't mounted
		}
		if err != nil {
			_ = remove() // Sweep tries again
			return "", nil, err
		}
	}
	// The directory may get a volume's mode, so the one above it keeps the node's users out.
	dir = filepath.Join(top, dataDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		_ = remove() // Sweep tries again
		return "", nil, err
	}
	return dir, remove, nil
}

// removeLeftover removes an entry of the store's directory, with the scratch directory that it may lead to.
func (s *Store) removeLeftover(name string) error {
	entry := filepath.Join(s.Dir, name)
	if target, err := os.Readlink(entry); err == nil && filepath.Base(target) == name {
		if err := removeAll(target); err != nil {
			return err
		}
		return os.Remove(entry)
	}
	return removeAll(entry)
}

// Reserve has new containers wait for a volume until release is called.
func (s *Store) Reserve(ctx context.Context, name string) (release func(), err error) {
	l, err := s.lock(ctx, name)
	if err != nil {
		return nil, err
	}
	return func() { s.unlock(name, l) }, nil
}

// Uses counts the containers that were made with a volume. Two counts can be compared while the caller has the volume
// open.
func (s *Store) Uses(name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.locks[name]; l != nil {
		return l.uses
	}
	return 0
}
