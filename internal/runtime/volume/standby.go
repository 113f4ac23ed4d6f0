package volume

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/spec"
)

// A standby is in the directory standbyPrefix+ID. That has a directory for each of its volumes, as the store's own has.
const standbyPrefix = ".standby-"

// StandbyDir returns the directory of a standby, which may not exist yet.
func (s *Store) StandbyDir(id string) (string, error) {
	return filepath.Join(s.Dir, standbyPrefix+id), spec.ValidateVolumeName(id)
}

// StandbyFiles returns where the files of a volume are in the directory of its standby.
func StandbyFiles(dir, name string) string { return filepath.Join(dir, name, dataDir) }

// Standbys returns the IDs of the standbys on the disk.
func (s *Store) Standbys() (ids []string) {
	all, _ := os.ReadDir(s.Dir) // a node without volumes has no directory
	for _, e := range all {
		if id, ok := strings.CutPrefix(e.Name(), standbyPrefix); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// RemoveStandby removes a standby. What a crash leaves of it is out of sight, until Sweep.
func (s *Store) RemoveStandby(id string) error {
	gone := filepath.Join(s.Dir, gonePrefix+rand.Text())
	if err := os.Rename(filepath.Join(s.Dir, standbyPrefix+id), gone); err != nil {
		return err
	}
	return removeAll(gone)
}

// RescueStandby makes the copy of a volume in a standby a volume of another name, and returns that.
func (s *Store) RescueStandby(id, name string, taken time.Time, labels map[string]string) (string, error) {
	dir, kept := filepath.Join(s.Dir, standbyPrefix+id, name), datedName(name, "standby", taken)
	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) { // an earlier call has taken it
		return kept, nil
	}
	record, err := json.Marshal(Volume{Name: kept, Labels: labels, Created: time.Now()})
	if err := errors.Join(err, os.Chmod(dir, 0o701), durable.WriteFile(filepath.Join(dir, metaFile), record)); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return kept, errors.Join(os.Rename(dir, s.path(kept)), durable.SyncDir(s.Dir))
}

// datedName returns a name like pg-old-20270109-140312.
func datedName(name, what string, at time.Time) string {
	const maxBase = 200
	return name[:min(len(name), maxBase)] + "-" + what + at.UTC().Format("-20060102-150405")
}

// InstallStandby is Install for a volume of a standby.
func (s *Store) InstallStandby(ctx context.Context, id, move, name string, labels map[string]string, users Users) error {
	return s.install(ctx, filepath.Join(s.Dir, standbyPrefix+id, name), move, labels, users)
}

// SetAside gives a volume another name, and returns that. It returns "" if there is no such volume.
func (s *Store) SetAside(ctx context.Context, name string, running Users) (string, error) {
	l, err := s.lock(ctx, name)
	if err != nil {
		return "", err
	}
	defer s.unlock(name, l)
	v, err := s.Get(name)
	if errors.Is(err, ErrNotFound) {
		return "", nil
	}
	if v.Elsewhere() {
		err = fmt.Errorf("this node has another volume %s with options: remove it with 'shoal volume rm'", name)
	}
	if err := errors.Join(err, s.unused(ctx, name, l, running), s.Unmark(name)); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	aside := datedName(name, "old", time.Now())
	if err := os.Rename(s.path(name), s.path(aside)); err != nil {
		return "", err
	}
	_, err = s.unguard(name)
	return aside, errors.Join(err, durable.SyncDir(s.Dir))
}
