package process

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// TestRecordedTasks: the record of each task that a release has started is read whole, so an agent can adopt the task.
func TestRecordedTasks(t *testing.T) {
	paths, err := recordings.Files(t.TempDir(), "tasks/*/"+taskFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		stored, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var rec record
		if err := readJSON(path, &rec); err != nil {
			t.Fatal(err)
		}
		read, err := json.Marshal(rec)
		if err != nil {
			t.Fatal(err)
		}
		if lines := recordings.Differences(stored, read); lines != nil {
			t.Errorf("%s:\n%s", path, strings.Join(lines, "\n"))
		}
	}
}
