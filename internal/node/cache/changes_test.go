package cache

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// saver is a node with many services.
type saver struct {
	*testing.T
	*File
	a *assignment.Assignment
}

func newSaver(t *testing.T) *saver {
	s := &saver{T: t, a: cached()}
	s.File = New(Config{
		DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		Self:   func() identity.Identity { return *self("c1", "n1") },
		Latest: func() (*assignment.Assignment, bool) { return s.a, true },
		Saved: func(err error) {
			if err != nil {
				t.Error(err)
			}
		},
	})
	s.change(0, 3*maxChanges)
	return s
}

// change saves an assignment in which some services are new or changed, and others removed.
func (s *saver) change(from, to int, removed ...string) {
	next := *s.a
	next.Index++
	var put []*spec.Service
	for i := from; i < to; i++ {
		put = append(put, &spec.Service{ID: fmt.Sprint("s", i), Version: next.Index})
	}
	next.Catalog, s.a = next.Catalog.Edit(put, removed), &next
	s.Save()
}

func (s *saver) whole() []byte {
	b, err := os.ReadFile(s.path)
	if err != nil {
		s.Fatal(err)
	}
	return b
}

func (s *saver) loadsAll(when string) {
	s.Helper()
	got := New(s.cfg).Load()
	if got == nil || got.Index != s.a.Index || !reflect.DeepEqual(got.AllServices().All(), s.a.AllServices().All()) {
		s.Errorf("%s: the next agent loads another assignment", when)
	}
}

func TestChangesLeaveTheWholeFileAlone(t *testing.T) {
	s := newSaver(t)
	first := s.whole()
	s.change(1000, 1002, "s5")
	s.change(7, 8, "s1000")
	if s.loadsAll("after a few changes"); !bytes.Equal(s.whole(), first) {
		t.Error("a few changes have written all services")
	}
	old, err := os.ReadFile(ChangesPath(s.cfg.DataDir))
	if err != nil {
		t.Fatal(err)
	}
	s.change(0, maxChanges+1)
	if s.loadsAll("after many changes"); bytes.Equal(s.whole(), first) {
		t.Error("many changes have not")
	}
	// As after a crash between the two steps, or after an older version has run.
	if err := os.WriteFile(ChangesPath(s.cfg.DataDir), old, 0o600); err != nil {
		t.Fatal(err)
	}
	s.loadsAll("with the changes of an earlier file")
}

func TestDamagedChangesAreNotKnown(t *testing.T) {
	s := newSaver(t)
	s.change(1000, 1001)
	if err := os.Truncate(ChangesPath(s.cfg.DataDir), 100); err != nil {
		t.Fatal(err)
	}
	if a := New(s.cfg).Load(); a != nil {
		t.Errorf("loaded index %d, although %d was saved", a.Index, s.a.Index)
	}
}

func TestStoppingWritesEverything(t *testing.T) {
	s := newSaver(t)
	s.change(1000, 1001)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.File.Run(ctx)
	if c, err := decodeAssignment(s.whole(), "c1", "n1"); err != nil || len(c.Services) != len(s.a.AllServices().All()) {
		t.Errorf("an older version would miss services: %v", err)
	}
}
