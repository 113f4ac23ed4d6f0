package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/released"
)

// TestReleasedScenarios runs the scenarios of the last release against today's code. It leaves those that are still the
// same to TestScenarios.
func TestReleasedScenarios(t *testing.T) {
	if os.Getenv("SHOAL_TEST_RELEASES") == "" {
		t.Skip("needs the history: runs in make test-behaviour")
	}
	const testdata = "integration/scenarios/testdata"
	tree := t.TempDir()
	if err := released.Unpack(tree, testdata); err != nil {
		t.Fatal(err)
	}
	accepted, err := released.Accepted()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(tree, testdata)
	all, _ := filepath.Glob(filepath.Join(dir, "*.txtar"))
	if len(all) == 0 {
		t.Fatal("the release has no scenarios")
	}
	changed := 0
	for _, file := range all {
		if renew(t, file, accepted) {
			changed++
		}
	}
	t.Logf("%d of %d scenarios differ from today's", changed, len(all))
	if changed > 0 {
		runScenarios(t, dir)
	}
}

// renew makes the accepted changes to a scenario of the release. It removes the file if it is left out, or if today's is
// the same, and tells whether it stays.
func renew(t *testing.T, file string, accepted released.Differences) bool {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	then, err := accepted.Amend(strings.TrimSuffix(filepath.Base(file), ".txtar"), string(text))
	if err != nil {
		t.Fatal(err)
	}
	now, _ := os.ReadFile(filepath.Join("testdata", filepath.Base(file)))
	stays := then != "" && string(now) != then
	if stays {
		err = os.WriteFile(file, []byte(then), 0o644)
	} else {
		err = os.Remove(file)
	}
	if err != nil {
		t.Fatal(err)
	}
	return stays
}
