package volume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/durable"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/spec"
)

// The target of a move builds its copy in the directory movePrefix+ID, and renames it when it is complete. The source
// has the file fenceFile beside the volume's record from the last round of the copy until the move has ended.
const (
	movePrefix = ".move-"
	fenceFile  = "moving"
	// fenceWait is how long a task waits for the end of a move. The managers may tell the task first.
	fenceWait = 20 * time.Second
)

// ErrMoving is returned for a change of a volume that is being moved to another node.
var ErrMoving = errors.New("is being moved to another node")

// Users names the containers that have a volume.
type Users = func(context.Context) ([]string, error)

// IsEmpty reports whether a volume without options has no files.
func (s *Store) IsEmpty(name string) (bool, error) {
	dir, err := os.Open(s.data(name))
	if err != nil {
		return false, err
	}
	defer dir.Close()
	if _, err = dir.Readdirnames(1); errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// Fence keeps everything but the move from changing a volume until Unfence, also after a crash. It fails with
// ErrInUse if running names any containers.
func (s *Store) Fence(ctx context.Context, name, move string, running Users) error {
	l, err := s.lock(ctx, name)
	if err != nil {
		return err
	}
	defer s.unlock(name, l)
	if _, err := s.Get(name); err != nil || s.Fenced(name) == move {
		return err
	}
	if err := s.unused(ctx, name, l, running); err != nil {
		return err
	}
	// The mark is the target of a link, which needs no free block on the disk.
	if err := errors.Join(s.Unfence(name), os.Symlink(move, filepath.Join(s.path(name), fenceFile))); err != nil {
		return fmt.Errorf("mark volume %s as being moved: %w", name, err)
	}
	return durable.SyncDir(s.path(name))
}

// Fenced returns the ID of the move that has fenced a volume, or "".
func (s *Store) Fenced(name string) string {
	if spec.ValidateVolumeName(name) != nil {
		return ""
	}
	move, _ := os.Readlink(filepath.Join(s.path(name), fenceFile))
	return move
}

// Unfence lets tasks use a volume again.
func (s *Store) Unfence(name string) error {
	if err := os.Remove(filepath.Join(s.path(name), fenceFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// notFenced returns ErrMoving for a volume that is fenced.
func (s *Store) notFenced(name string) error {
	if s.Fenced(name) != "" {
		return fmt.Errorf("volume %s %w: wait for the end of the move", name, ErrMoving)
	}
	return nil
}

// lockUnfenced returns the lock of a volume once that isn't fenced. It fails if the volume has left meanwhile.
func (s *Store) lockUnfenced(ctx context.Context, name string) (*lock, error) {
	for limit, waited := time.Now().Add(fenceWait), false; ; waited = true {
		l, err := s.lock(ctx, name)
		if err != nil {
			return nil, err
		}
		fenced := s.notFenced(name)
		if _, err := s.Get(name); waited && errors.Is(err, ErrNotFound) {
			s.unlock(name, l)
			return nil, fmt.Errorf("volume %s was moved to another node: run the task there", name)
		}
		if fenced == nil {
			return l, nil
		}
		s.unlock(name, l)
		if time.Now().After(limit) || !sleep.For(ctx, 20*time.Millisecond) {
			return nil, fenced
		}
	}
}

func (s *Store) staged(move, name string) string { return filepath.Join(s.Dir, movePrefix+move, name) }

// Stage returns the directory in which a move builds its copy of a volume. An earlier call may have left files in it.
func (s *Store) Stage(move, name string) (string, error) {
	if err := errors.Join(spec.ValidateVolumeName(name), spec.ValidateVolumeName(move)); err != nil {
		return "", err
	}
	data := filepath.Join(s.staged(move, name), dataDir)
	return data, errors.Join(os.MkdirAll(s.Dir, 0o711), os.MkdirAll(data, 0o700))
}

// Install makes a staged copy the volume of its name. That may exist already only if it is empty and unused.
func (s *Store) Install(ctx context.Context, move, name string, labels map[string]string, users Users) error {
	l, err := s.lock(ctx, name)
	if err != nil {
		return err
	}
	defer s.unlock(name, l)
	if old, err := s.Get(name); err == nil {
		if empty, _ := s.IsEmpty(name); len(old.Options) > 0 || !empty {
			return fmt.Errorf("this node has another volume %s: remove it with 'shoal volume rm'", name)
		}
		if err := s.unused(ctx, name, l, users); err != nil {
			return err
		}
		if err := s.remove(name); err != nil {
			return err
		}
	}
	record, err := json.Marshal(Volume{Name: name, Labels: labels, Created: time.Now(), Move: move})
	if err != nil {
		return err
	}
	dir := s.staged(move, name)
	if err := errors.Join(os.Chmod(dir, 0o701), durable.WriteFile(filepath.Join(dir, metaFile), record)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.Rename(dir, s.path(name)); err != nil {
		return err
	}
	return durable.SyncDir(s.Dir)
}

// Installed reports whether a move has brought a volume here.
func (s *Store) Installed(move, name string) bool {
	v, err := s.Get(name)
	return err == nil && v.Move == move
}

// RemoveLeftover removes a volume if a move has fenced it or brought it here. It leaves any other volume alone.
func (s *Store) RemoveLeftover(ctx context.Context, move, name string, users Users) error {
	l, err := s.lock(ctx, name)
	if err != nil {
		return err
	}
	defer s.unlock(name, l)
	if s.Fenced(name) != move && !s.Installed(move, name) {
		return nil
	}
	if err := s.unused(ctx, name, l, users); err != nil {
		return err
	}
	return s.remove(name)
}

// Unstage removes the staged copies of all moves but the given ones.
func (s *Store) Unstage(keep []string) error {
	es, err := os.ReadDir(s.Dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range es {
		if move, ok := strings.CutPrefix(e.Name(), movePrefix); ok && !slices.Contains(keep, move) {
			err = errors.Join(err, removeAll(filepath.Join(s.Dir, e.Name())))
		}
	}
	return err
}
