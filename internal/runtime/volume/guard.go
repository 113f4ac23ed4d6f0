package volume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
)

// The store remembers which volumes have a replica's data, and refuses to hand out an empty one in their place. The
// list is beside its directory, so that it is still there if the disk of the volumes isn't mounted.
const (
	guardSuffix = "-guarded.json"
	// liftWait is how long a task waits for the end of a guard. The managers may tell the task first.
	liftWait = 2 * time.Second
)

// errLost is returned for a guarded volume whose data is gone.
var errLost = cause.Errorf(cause.VolumeLost, "no longer has")

// guard tells a volume that has lost its files from one that its program has emptied.
type guard struct {
	Inode uint64 `json:"inode"` // of its directory
	// Filled is set if it must have files: it had some when no task used it, or it has been missing.
	Filled bool `json:"filled,omitempty"`
}

// guards returns the list. s.mu is held.
func (s *Store) guards() map[string]guard {
	if s.guarded == nil {
		// The managers send the list again, so a damaged one counts as empty.
		if b, err := os.ReadFile(s.Dir + guardSuffix); err != nil || json.Unmarshal(b, &s.guarded) != nil || s.guarded == nil {
			s.guarded = map[string]guard{}
		}
	}
	return s.guarded
}

// setGuards replaces the list. s.mu is held.
func (s *Store) setGuards(next map[string]guard) error {
	if maps.Equal(next, s.guards()) && !s.unsaved {
		return nil
	}
	s.guarded = next
	b, err := json.Marshal(next)
	if err == nil {
		err = durable.WriteFile(s.Dir+guardSuffix, b)
	}
	if s.unsaved = err != nil; s.unsaved {
		return fmt.Errorf("save which volumes have data: %w", err)
	}
	return nil
}

// saveGuards saves a list that couldn't be saved before. If that fails, too, the next Guard tries again and reports it.
func (s *Store) saveGuards() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.setGuards(s.guards())
}

// changeGuard sets the Filled of a volume that is guarded. If the list can't be saved, the next Guard tries again and
// reports that. s.mu is held.
func (s *Store) changeGuard(name string, filled bool) {
	if g, ok := s.guards()[name]; ok && g.Filled != filled {
		next := maps.Clone(s.guards())
		next[name] = guard{g.Inode, filled}
		_ = s.setGuards(next)
	}
}

// look returns the inode of a volume's directory and whether it is empty. found is false if there is none.
func (s *Store) look(name string) (inode uint64, empty, found bool) {
	var st unix.Stat_t
	v, err := s.get(name)
	if err == nil && v.Elsewhere() {
		return 0, false, true
	}
	if err == nil {
		err = unix.Stat(v.Path, &st)
	}
	if err != nil { // a disk that fails says nothing about its files
		return 0, false, !errors.Is(err, ErrNotFound) && !errors.Is(err, os.ErrNotExist)
	}
	return st.Ino, s.isEmpty(v), true
}

// lost reports whether a guarded volume's data is gone. s.mu is held.
func (s *Store) lost(name string) bool {
	g, guarded := s.guards()[name]
	if !guarded {
		return false
	}
	return g.misses(s.look(name))
}

// misses reports whether the result of a look means that the guarded data is gone.
func (g guard) misses(inode uint64, empty, found bool) bool {
	if !found {
		return true
	}
	return empty && (g.Filled || inode != g.Inode)
}

// keepLost makes sure that a lost volume stays lost if it is created anew, perhaps with the same inode. s.mu is held.
func (s *Store) keepLost(name string) { s.changeGuard(name, true) }

// Guard sets the volumes that must not be replaced by empty ones. idle has their names, and whether no task has them.
// A volume that is missing already doesn't become guarded: its user may have just removed it.
func (s *Store) Guard(idle map[string]bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[string]guard{}
	for name, idle := range idle {
		inode, empty, found := s.look(name) // once: a volume that vanished between two looks would lose its guard
		if g, guarded := s.guards()[name]; guarded && g.misses(inode, empty, found) {
			next[name] = g
		} else if found {
			next[name] = guard{inode, idle && !empty}
		}
	}
	return s.setGuards(next)
}

// Lost returns the names of the guarded volumes whose data is gone, sorted.
func (s *Store) Lost() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.guards())), func(name string) bool { return !s.lost(name) })
}

// Unguard accepts what a user has made of a volume, and reports whether it was guarded.
func (s *Store) Unguard(name string) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unguard(name)
}

func (s *Store) unguard(name string) (bool, error) {
	if _, guarded := s.guards()[name]; !guarded {
		return false, nil
	}
	next := maps.Clone(s.guards())
	delete(next, name)
	return true, s.setGuards(next)
}

// notLost returns an error for a volume whose data is gone.
func (s *Store) notLost(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost(name) {
		return fmt.Errorf("this node %w volume %s: mount its disk again, restore it with 'shoal volume import', "+
			"or give the data up with 'shoal volume rm'", errLost, name)
	}
	return nil
}

// admit lets a task have a volume unless that is lost. The task may empty it.
func (s *Store) admit(ctx context.Context, name string) error {
	for limit := time.Now().Add(liftWait); ; {
		err := s.notLost(name)
		if err == nil {
			break
		}
		if time.Now().After(limit) || !sleep.For(ctx, 20*time.Millisecond) {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changeGuard(name, false)
	return nil
}
