package volume

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
)

// Scratch returns an empty directory on the volumes' disk, and the function that removes it. After a crash, Sweep
// removes it.
func (s *Store) Scratch() (dir string, remove func() error, err error) {
	name := gonePrefix + "scratch-" + rand.Text()
	top := filepath.Join(s.Dir, name)
	remove = func() error {
		defer s.scratch.Delete(name)
		return removeAll(top)
	}
	s.scratch.Store(name, true)
	// The directory may get a volume's mode, so the one above it keeps the node's users out.
	dir = filepath.Join(top, dataDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		_ = remove() // Sweep tries again
		return "", nil, err
	}
	return dir, remove, nil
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
