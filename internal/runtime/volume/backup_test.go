package volume

import (
	"os"
	"path/filepath"
	"testing"
)

func TestScratchOnAnotherDisk(t *testing.T) {
	s, other := &Store{Dir: t.TempDir()}, t.TempDir()
	left := func() int {
		here, _ := os.ReadDir(s.Dir)
		there, _ := os.ReadDir(other)
		return len(here) + len(there)
	}
	if _, _, err := s.ScratchIn(filepath.Join(other, "no-such")); err == nil || left() != 0 {
		t.Fatalf("a missing directory: %v, and %d entries are left", err, left())
	}
	for name, end := range map[string]func(remove func() error) error{
		"removed":        func(remove func() error) error { return remove() },
		"the next agent": func(func() error) error { return (&Store{Dir: s.Dir}).Sweep() },
	} {
		dir, remove, err := s.ScratchIn(other)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "copy"), nil, 0o600)
		}
		if err != nil || filepath.Dir(filepath.Dir(dir)) != other || s.Sweep() != nil || left() != 2 {
			t.Fatalf("%s: %s, %v, %d entries", name, dir, err, left())
		}
		if err := end(remove); err != nil || left() != 0 {
			t.Errorf("%s: %v, and %d entries are left", name, err, left())
		}
	}
}
