package agent

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/cache"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// TestRecordedNodes opens the data directories that the releases' binaries have written. Each node has its identity,
// its certificate, its assignment and its volumes, and nothing counts as damaged.
func TestRecordedNodes(t *testing.T) {
	dir := t.TempDir()
	paths, err := recordings.Files(dir, "node.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		dataDir := filepath.Dir(path)
		t.Run(strings.TrimPrefix(dataDir, dir+"/"), func(t *testing.T) {
			checkRecordedNode(t, dataDir)
			checkRecordedVolumes(t, filepath.Join(dataDir, "volumes"))
		})
	}
}

func checkRecordedNode(t *testing.T, dataDir string) {
	var warnings strings.Builder
	log := slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	stored := recordedFields(t, identity.Path(dataDir))
	noName := func() (string, error) { return "", errors.New("the node has lost its name") }
	id, err := identity.Load(dataDir, "", noName, cache.Spare(dataDir), log)
	if err != nil {
		t.Fatal(err)
	}
	delete(stored, "sum")
	wantRecorded(t, "node.json", stored, id)
	if _, err := identity.LoadCredentials(dataDir, id, log); err != nil {
		t.Error(err)
	}

	stored = recordedFields(t, cache.Path(dataDir))
	a := cache.New(cache.Config{DataDir: dataDir, Self: func() identity.Identity { return *id }, Log: log}).Load()
	if a == nil || warnings.Len() > 0 {
		t.Fatalf("the node's files aren't accepted:\n%s", &warnings)
	}
	loaded := map[string]any{"tasks": a.Tasks, "networks": a.Networks, "nodes": a.Nodes, "trust": a.Trust, "services": a.AllServices().All()}
	for field, value := range loaded {
		wantRecorded(t, field+" of assignment.json", stored[field], value)
	}
}

func checkRecordedVolumes(t *testing.T, dir string) {
	folders, _ := os.ReadDir(dir) // a node without volumes has none
	for _, f := range folders {
		stored := recordedFields(t, filepath.Join(dir, f.Name(), "volume.json"))
		v, err := (&volume.Store{Dir: dir}).Get(f.Name())
		if err != nil {
			t.Fatal(err)
		}
		wantRecorded(t, "volume "+f.Name(), stored, v)
		if _, err := os.Stat(v.Path); err != nil {
			t.Errorf("the files of volume %s: %v", f.Name(), err)
		}
	}
}

func recordedFields(t *testing.T, path string) (fields map[string]json.RawMessage) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &fields)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fields
}

func wantRecorded(t *testing.T, what string, stored, loaded any) {
	t.Helper()
	was, wasErr := json.Marshal(stored)
	is, isErr := json.Marshal(loaded)
	if err := errors.Join(wasErr, isErr); err != nil {
		t.Fatal(err)
	}
	if lines := recordings.Differences(was, is); lines != nil {
		t.Errorf("%s:\n%s", what, strings.Join(lines, "\n"))
	}
}
