package writes

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestPages(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const most = 200 * PageSize
		place := rapid.Int64Range(0, most)
		size, want := place.Draw(t, "size"), map[int64]bool{}
		var all Pages
		for range rapid.IntRange(0, 5).Draw(t, "parts") {
			var part Pages
			offset, length := place.Draw(t, "offset"), rapid.OneOf(place, rapid.Just[int64](toTheEnd)).Draw(t, "length")
			part.Add(offset, length)
			all.AddAll(&part)
			for page := offset / PageSize; length > 0 && page*PageSize < min(offset+length, size); page++ {
				want[page] = true
			}
		}
		last := int64(-1)
		for from, to := range all.Spans(size) {
			if from <= last || to > size {
				t.Fatalf("%d to %d follows %d", from, to, last)
			}
			for last = to; from < to; from += PageSize {
				if !want[from/PageSize] {
					t.Fatalf("page %d wasn't added", from/PageSize)
				}
				delete(want, from/PageSize)
			}
		}
		if len(want) > 0 {
			t.Fatalf("missing: %v", want)
		}
	})
}

func TestReportsWrites(t *testing.T) {
	needtest.Root(t)
	for _, without := range [][]string{nil, {seesInodes, seesMaps}} {
		dir, err := os.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		w, err := watch(dir, without)
		if errors.Is(err, errOtherFileSystem) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir.Name(), "table")
		var st unix.Stat_t
		if err := errors.Join(os.WriteFile(path, make([]byte, 1<<20), 0o600), unix.Stat(path, &st)); err != nil {
			t.Fatal(err)
		}
		w.Follow(InodeOf(&st))
		w.Take() // what happened before may be reported, too
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt([]byte("ab"), 3*PageSize-1)
		changes, complete := w.Take()
		var got []int64
		for from, to := range changes[InodeOf(&st)].Written.Spans(st.Size) {
			got = append(got, from/PageSize, to/PageSize)
		}
		if err != nil || !complete || !slices.Equal(got, []int64{2, 4}) {
			t.Errorf("pages %v, complete: %v, %v", got, complete, err)
		}
		t.Logf("it lacks %v", w.hub.lacks)

		w.hub.mu.Lock() // nobody reads the ring
		for range 60_000 {
			_, _ = f.WriteAt([]byte("a"), 0)
		}
		w.hub.mu.Unlock()
		if _, complete := w.Take(); complete {
			t.Error("a ring that has overflowed counts as complete")
		}
		w.Close()
		_ = f.Close()
	}
}
