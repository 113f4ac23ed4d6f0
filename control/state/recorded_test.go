package state

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// recording is a log as an older build has written it, and what that build made of it.
type recording struct {
	Log       [][]byte
	Refused   []string
	Snapshots map[int][]byte // after so many entries
}

// recordedSnapshots is how many snapshots a recording has, besides the last.
const recordedSnapshots = 4

// keepRecording wants a recording of a level. With SHOAL_UPDATE=1 it writes one that is missing.
func keepRecording(t *testing.T, level int, out replayed) {
	t.Helper()
	path := fmt.Sprintf("testdata/level-%d.json.gz", level)
	if _, err := os.Stat(path); err == nil {
		return
	} else if os.Getenv("SHOAL_UPDATE") != "1" {
		t.Fatalf("%v: run this test with SHOAL_UPDATE=1", err)
	}
	r := recording{out.Log, out.Refused, map[int][]byte{}}
	for i := range recordedSnapshots + 1 {
		n := len(out.Log) * (i + 1) / (recordedSnapshots + 1)
		r.Snapshots[n] = out.States[n-1]
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if err := errors.Join(json.NewEncoder(w).Encode(r), w.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestRecordedLogs: this build makes the same of an older build's log as that build did, from the start and from each
// of its snapshots.
func TestRecordedLogs(t *testing.T) {
	paths, _ := filepath.Glob("testdata/level-*.json.gz") // fails only for a bad pattern
	if len(paths) < 3 {
		t.Fatalf("the recordings are %v", paths)
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			r := readRecording(t, path)
			r.replay(t, New(), 0)
			for n := range r.Snapshots {
				r.replay(t, r.restore(t, n), n)
			}
		})
	}
}

func readRecording(t *testing.T, path string) (r recording) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, err := gzip.NewReader(bytes.NewReader(b))
	if err == nil {
		err = json.NewDecoder(text).Decode(&r)
	}
	if err != nil || r.Snapshots[len(r.Log)] == nil {
		t.Fatalf("%s has no last snapshot: %v", path, err)
	}
	return r
}

func (r recording) restore(t *testing.T, n int) *State {
	t.Helper()
	s, err := Restore(r.Snapshots[n])
	if err != nil {
		t.Fatalf("the snapshot after entry %d: %v", n, err)
	}
	return s
}

// replay applies the log's entries after the first from to a state, and compares it with each snapshot.
func (r recording) replay(t *testing.T, s *State, from int) {
	t.Helper()
	for i := from; i < len(r.Log); i++ {
		if err := applyLog(t, s, i, r.Log[i]).Err; (err != nil) != (r.Refused[i] != "") {
			t.Fatalf("entry %d, %s: this build says %v, the older one %q", i+1, r.Log[i], err, r.Refused[i])
		}
		if r.Snapshots[i+1] == nil {
			continue
		}
		got, err := s.Snapshot()
		want, wantErr := r.restore(t, i+1).Snapshot()
		if err != nil || wantErr != nil || !bytes.Equal(got, want) {
			t.Fatalf("from entry %d, the state after entry %d is another (%v, %v):\n%s\nwant\n%s", from+1, i+1, err, wantErr, got, want)
		}
	}
}
