package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/moment"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"github.com/shoalnet/shoal/spec"
)

// node has a volume "pg" with the file "row", and tasks that only the test runs.
type node struct {
	Export
	t      *testing.T
	dir    string // of the volume
	tasks  []moment.Task
	frozen [][]string // the IDs of each Freeze
	// onFreeze returns whether the tasks stay frozen.
	onFreeze func() bool
	said     []string
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newNode(t *testing.T) *node { return newNodeIn(t, t.TempDir()) }

func newNodeIn(t *testing.T, dir string) *node {
	n := &node{t: t, onFreeze: func() bool { return true }}
	store := &volume.Store{Dir: dir}
	v, _, err := store.Create("pg", nil, "")
	must(t, err)
	n.dir = v.Path
	n.write("first")
	say := func(text string) error { n.said = append(n.said, text); return nil }
	n.Export = Export{Volume: "pg", Note: say, Warn: say, Log: slog.New(slog.DiscardHandler)}
	n.Node = moment.Node{
		Store: store,
		Tasks: func(context.Context) []moment.Task { return slices.Clone(n.tasks) },
		Freeze: func(_ context.Context, ids []string) (func() (time.Duration, bool), error) {
			n.frozen = append(n.frozen, ids)
			held := n.onFreeze()
			return func() (time.Duration, bool) { n.write("after the thaw"); return time.Second, held }, nil
		},
	}
	t.Cleanup(func() {
		if left, _ := os.ReadDir(store.Dir); len(left) != 1 {
			t.Errorf("left behind: %v", left)
		}
	})
	return n
}

func (n *node) write(text string) {
	must(n.t, os.WriteFile(filepath.Join(n.dir, "row"), []byte(text), 0o600))
}

func (n *node) start(id string, m spec.Mount) {
	t := moment.Task{Running: true, PID: 1}
	t.ID, t.Name, t.Spec.Mounts = id, id, []spec.Mount{m}
	n.tasks = append(n.tasks, t)
}

var writable = spec.Mount{Type: spec.MountVolume, Source: "pg"}

// restored imports an archive, and returns its row.
func (n *node) restored(archive io.Reader) (string, error) {
	dir := n.t.TempDir()
	if err := volume.Import(n.t.Context(), dir, archive); err != nil {
		return "", err
	}
	row, err := os.ReadFile(filepath.Join(dir, "row"))
	return string(row), err
}

func TestFreezesOnlyTheWriters(t *testing.T) {
	n := newNode(t)
	n.start("db", writable)
	n.start("reader", spec.Mount{Type: spec.MountVolume, Source: "pg", ReadOnly: true})
	n.start("other", spec.Mount{Type: spec.MountVolume, Source: "pg2"})
	n.start("inside", spec.Mount{Type: spec.MountBind, Source: n.dir + "/wal"})
	n.start("monitor", spec.Mount{Type: spec.MountBind, Source: "/"})
	n.onFreeze = func() bool {
		n.write("last")
		must(t, n.Store.Sweep()) // as an agent that has just started
		return true
	}
	var archive bytes.Buffer
	must(t, n.Run(t.Context(), &archive))
	if row, err := n.restored(&archive); row != "last" || len(n.frozen) != 1 || !slices.Equal(n.frozen[0], []string{"db", "inside"}) {
		t.Errorf("froze %v, and the archive has %q: %v", n.frozen, row, err)
	}
	if want := []string{"paused db, inside for 1.000s to copy the last changes"}; !slices.Equal(n.said, want) {
		t.Errorf("said %q", n.said)
	}
}

func TestDisturbedPauseIsRepeated(t *testing.T) {
	for name, disturb := range map[string]func(n *node) bool{
		"a signal":     func(*node) bool { return false },
		"a new writer": func(n *node) bool { n.start(strings.Repeat("x", len(n.tasks)), writable); return true },
		"a restart":    func(n *node) bool { n.tasks[0].PID++; return true },
	} {
		for _, times := range []int{1, moment.MaxPauses} {
			n := newNode(t)
			n.start("db", writable)
			n.onFreeze = func() bool { return len(n.frozen) > times || disturb(n) }
			var archive bytes.Buffer
			err := n.Run(t.Context(), &archive)
			if failed := errors.Is(err, moment.ErrDisturbed); failed != (times == moment.MaxPauses) || failed != (archive.Len() == 0) || len(n.frozen) < 2 {
				t.Errorf("%s, %d times: %d pauses, %d bytes: %v", name, times, len(n.frozen), archive.Len(), err)
			}
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestChangeDuringAnExportWithoutWriters(t *testing.T) {
	for _, byTask := range []bool{true, false} {
		n := newNode(t)
		var archive bytes.Buffer
		err := n.Run(t.Context(), writerFunc(func(b []byte) (int, error) {
			if archive.Len() == 0 && byTask { // which has come and gone by the end
				_, release, err := n.Store.Use(t.Context(), volume.Volume{Name: "pg"}, nil)
				must(t, err)
				release()
			}
			n.write("a later row")
			return archive.Write(b)
		}))
		_, refused := n.restored(&archive)
		if err == nil || !errors.Is(refused, volume.ErrArchive) || len(n.frozen) > 0 {
			t.Errorf("by a task: %t: export: %v, import: %v, said %q", byTask, err, refused, n.said)
		}
	}
}

func TestWritersThatCantBePaused(t *testing.T) {
	shared := volume.Volume{Name: "pg", Options: map[string]string{"type": "nfs"}}
	for name, c := range map[string]struct {
		volume   volume.Volume
		others   []string
		err      error
		unpaused bool
	}{
		"no other writer":           {volume: shared},
		"a writer on another node":  {volume: shared, others: []string{"db.1 on n2"}, unpaused: true},
		"no manager":                {volume: shared, err: io.EOF, unpaused: true},
		"a local volume's namesake": {volume: volume.Volume{Name: "pg"}, others: []string{"db.1 on n2"}},
	} {
		e := Export{Others: func(context.Context) ([]string, error) { return c.others, c.err }}
		if why := e.unpaused(t.Context(), c.volume); (why != nil) != c.unpaused {
			t.Errorf("%s: %v", name, why)
		}
	}
}

func TestWithoutRoomOnlyAChangeFailsTheExport(t *testing.T) {
	needtest.Root(t)
	for name, change := range map[string]func(n *node, mapped []byte){
		"none":           nil,
		"a write":        func(n *node, _ []byte) { n.write("second") },
		"a mapped write": func(_ *node, mapped []byte) { mapped[0]++ },
	} {
		t.Run(name, func(t *testing.T) {
			disk := t.TempDir()
			must(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=10m"))
			t.Cleanup(func() { must(t, unix.Unmount(disk, unix.MNT_DETACH)) })
			n := newNodeIn(t, disk)
			n.start("db", writable)
			f, err := os.Create(filepath.Join(n.dir, "large"))
			must(t, err)
			_, err = f.Write(bytes.Repeat([]byte("x"), 6<<20))
			must(t, err)
			mapped, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, err, f.Close())
			t.Cleanup(func() { must(t, unix.Munmap(mapped)) })
			mapped[0]++

			var archive bytes.Buffer
			err = n.Run(t.Context(), writerFunc(func(b []byte) (int, error) {
				if change != nil && archive.Len() > 1<<20 {
					change(n, mapped)
				}
				return archive.Write(b)
			}))
			row, refused := n.restored(&archive)
			if change == nil && (err != nil || row != "first" || len(n.said) != 1) ||
				change != nil && (!errors.Is(err, errNoRoom) || !errors.Is(refused, volume.ErrArchive)) {
				t.Errorf("export: %v, import: %q, %v, said %q", err, row, refused, n.said)
			}
		})
	}
}
