package standby

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

func TestRefusal(t *testing.T) {
	const taken, older, newer = 100, 50, 150
	type now = treesync.Contents
	for name, c := range map[string]struct {
		files, bytes        int64 // of the copy
		now                 now
		again, renewed, bad bool
	}{
		"ordinary changes":                {files: 900, bytes: 1e9, now: now{Files: 10, Bytes: 1e3, Oldest: older}},
		"no files":                        {files: 1, bytes: 1e5, bad: true},
		"a new, empty database":           {files: 900, bytes: 4e7, now: now{Files: 900, Bytes: 4e7, Oldest: newer}, bad: true},
		"a new, smaller file":             {files: 1, bytes: 1e6, now: now{Files: 1, Bytes: 8e3, Oldest: newer}, bad: true},
		"a dump that replaces the last":   {files: 1, bytes: 1e6, now: now{Files: 1, Bytes: 9e5, Oldest: newer}},
		"a refused file that has grown":   {files: 1, bytes: 1e6, now: now{Files: 1, Bytes: 9e5, Oldest: newer}, again: true, bad: true},
		"a disk that is back":             {files: 900, bytes: 1e9, now: now{Files: 900, Bytes: 1e9, Oldest: older}, again: true},
		"an import":                       {files: 900, bytes: 1e9, now: now{Files: 9, Bytes: 1e3, Oldest: newer}, renewed: true},
		"a lock file beside other data":   {files: 1, bytes: 60},
		"a file system without births":    {files: 900, bytes: 1e9, now: now{Files: 900, Bytes: 1e9}},
		"a volume that has never had any": {},
	} {
		req := &shoalv1.StandbyReadRequest{TakenNs: taken, WasRefused: c.again, Has: map[string]*shoalv1.StandbyContents{
			"pg": {Files: c.files, Bytes: c.bytes}, "uploads": {Files: 1, Bytes: 1e12},
		}}
		if c.renewed {
			req.TakenNs = 0
		}
		if why := refusal(req, "pg", c.now, false); (why != "") != c.bad {
			t.Errorf("%s: %q", name, why)
		}
	}
}

// TestCrashLeavesAMoment ends the agent at each step of a round, and starts the next one on its files.
func TestCrashLeavesAMoment(t *testing.T) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	from, dir := &treesync.Source{Dir: t.TempDir(), Scratch: t.TempDir()}, filepath.Join(t.TempDir(), "standby")
	defer from.Close()
	var d *disk
	start := func() {
		var err error
		d, err = openDisk(dir, []string{"pg"})
		must(err, d.restore(t.Context()))
		from.Reset()
	}
	round := func(name string) {
		old, _ := filepath.Glob(from.Dir + "/*")
		var list, sent bytes.Buffer
		must(os.Rename(old[0], filepath.Join(from.Dir, name)), d.receivers["pg"].List(t.Context(), &list))
		_, err := from.Send(t.Context(), &list, &sent, treesync.Running)
		must(err, d.saveRound("pg", &sent, func() bool { return false }))
	}
	want := func(name string) {
		t.Helper()
		all, _ := filepath.Glob(volume.StandbyFiles(dir, "pg") + "/*")
		if text, err := os.ReadFile(filepath.Join(volume.StandbyFiles(dir, "pg"), name)); len(all) != 1 || string(text) != "row" || !d.complete() {
			t.Fatalf("the copy has %v, want %s: %v", all, name, err)
		}
	}
	must(os.WriteFile(filepath.Join(from.Dir, "0"), []byte("row"), 0o600))
	start()
	must(d.commit(record{Taken: time.Now()}))

	round("a")
	round("b")
	must(d.commit(d.record))
	round("uncommitted")
	start()
	want("b")

	round("c")
	round("d")
	must(d.commit(d.record))
	rounds, err := os.ReadDir(d.journal(""))
	must(err, d.replay(t.Context(), rounds[0].Name(), "pg"), os.Remove(d.journal(rounds[0].Name())), d.replay(t.Context(), rounds[1].Name(), "pg"))
	start()
	want("d")

	round("e")
	start()
	want("d")
}
