package volume

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func TestGuard(t *testing.T) {
	empty := func(s *Store) error { return os.Remove(filepath.Join(s.data("pg"), "rows")) }
	for name, c := range map[string]struct {
		idle   bool
		change func(s *Store) error
		lost   bool
	}{
		"disk not mounted":      {false, func(s *Store) error { return os.Rename(s.Dir, s.Dir+".away") }, true},
		"emptied while stopped": {true, empty, true},
		"emptied by its task":   {false, empty, false},
		"own disk not mounted": {false, func(s *Store) error {
			return errors.Join(os.Rename(s.data("pg"), s.Dir+".away"), os.Mkdir(s.data("pg"), 0o755))
		}, true},
		"deleted and created": {false, func(s *Store) error {
			err := os.RemoveAll(s.path("pg"))
			_, _, again := s.Create("pg", nil, "")
			return errors.Join(err, again)
		}, true},
		"emptied by the next task": {true, func(s *Store) error { return errors.Join(s.admit(t.Context(), "pg"), empty(s)) }, false},
		"removed by its user": {true, func(s *Store) error {
			return errors.Join(s.Remove("pg"), s.Guard(map[string]bool{"pg": true})) // the managers don't know yet
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := &Store{Dir: filepath.Join(t.TempDir(), "volumes")}
			_, _, err := s.Create("pg", nil, "")
			err = errors.Join(err, os.WriteFile(filepath.Join(s.data("pg"), "rows"), []byte("1"), 0o600),
				s.Guard(map[string]bool{"pg": c.idle}), c.change(s))
			if err != nil {
				t.Fatal(err)
			}
			bubbletest.Run(t, func(t *testing.T) {
				s := &Store{Dir: s.Dir} // the next agent's
				lost := s.Lost()
				_, _, err := s.Use(t.Context(), Volume{Name: "pg"}, nil)
				if errors.Is(err, errLost) != c.lost || !c.lost && err != nil || slices.Contains(lost, "pg") != c.lost {
					t.Fatalf("lost: %v, and Use: %v; want it lost: %t", lost, err, c.lost)
				}
				if _, _, err := s.Open(t.Context(), "pg"); errors.Is(err, errLost) != c.lost {
					t.Errorf("Open: %v", err)
				}
				err = s.Guard(nil)
				if _, _, again := s.Use(t.Context(), Volume{Name: "pg"}, nil); errors.Join(err, again) != nil {
					t.Errorf("without the guard: %v, %v", err, again)
				}
			})
		})
	}
}

// TestGuardOfAVolumeThatVanishesMeanwhile: the disk goes away while the managers' list arrives.
func TestGuardOfAVolumeThatVanishesMeanwhile(t *testing.T) {
	s := &Store{Dir: filepath.Join(t.TempDir(), "volumes")}
	guard := func() error { return s.Guard(map[string]bool{"pg": false}) }
	_, _, err := s.Create("pg", nil, "")
	if err := errors.Join(err, guard()); err != nil {
		t.Fatal(err)
	}
	for round := range 300 {
		gone := make(chan error, 1)
		go func() { gone <- os.Rename(s.Dir, s.Dir+".away") }()
		for len(gone) == 0 && err == nil {
			err = guard()
		}
		err = errors.Join(err, <-gone)
		if lost := s.Lost(); err != nil || len(lost) != 1 {
			t.Fatalf("round %d: lost %v, %v; want pg", round, lost, err)
		}
		err = os.Rename(s.Dir+".away", s.Dir)
	}
}
