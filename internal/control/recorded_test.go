package control

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// TestRecordedStores opens the snapshot files and the Raft stores that the releases' binaries have written. Each has the
// state that the release had. If only a store differs, TestRecordedLogs of internal/state names the entry.
func TestRecordedStores(t *testing.T) {
	dir := t.TempDir()
	stores, err := recordings.Files(dir, "raft")
	if err != nil {
		t.Fatal(err)
	}
	for _, store := range stores {
		dataDir := filepath.Dir(store)
		t.Run(strings.TrimPrefix(dataDir, dir+"/"), func(t *testing.T) { checkRecordedStore(t, dataDir) })
	}
}

func checkRecordedStore(t *testing.T, dataDir string) {
	file := readRecorded(t, filepath.Join(dataDir, "..", "snapshot"))
	info, saved, err := ReadSnapshot(file)
	if err != nil {
		t.Fatal(err)
	}
	want := bytes.Split(file, []byte("\n"))[2]
	wantRecordedState(t, "the snapshot file", saved, want)

	s, err := openStore(recordedConfig(t, dataDir))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, _, err := s.replay(slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	// The agents went on for a moment after the snapshot.
	last, err := s.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(info.Index+1, last); err != nil {
		t.Fatal(err)
	}
	replayed, _, err := s.replay(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	wantRecordedState(t, "the store", replayed, want)
}

// recordedConfig returns what openStore needs, and unlocks the store if it has a lock.
func recordedConfig(t *testing.T, dataDir string) ManagerConfig {
	cfg := ManagerConfig{DataDir: dataDir, Voted: true, Log: slog.New(slog.DiscardHandler)}
	var identity struct {
		NodeID string `json:"node_id"`
	}
	if err := json.Unmarshal(readRecorded(t, filepath.Join(dataDir, "node.json")), &identity); err != nil {
		t.Fatal(err)
	}
	cfg.Node.ID = identity.NodeID
	if _, err := os.Stat(managerfiles.Lock(dataDir)); err != nil {
		return cfg
	}
	seal, err := OpenLock(dataDir, string(readRecorded(t, filepath.Join(dataDir, "..", "unlock-key"))))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Seal = seal
	return cfg
}

func readRecorded(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func wantRecordedState(t *testing.T, source string, s *state.State, want []byte) {
	t.Helper()
	got, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if lines := recordings.Differences(want, got); lines != nil {
		t.Errorf("%s has another state than the release had:\n%s", source, strings.Join(lines, "\n"))
	}
}
