package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/released"
)

// TestReleasedScenarios runs the scenarios of each release against today's code. It leaves those that are still the same
// to TestScenarios.
func TestReleasedScenarios(t *testing.T) {
	if os.Getenv("SHOAL_TEST_RELEASES") == "" {
		t.Skip("needs the history: runs in make test-behaviour")
	}
	for _, release := range released.WithScenarios {
		t.Run(release, func(t *testing.T) {
			const testdata = "integration/scenarios/testdata"
			tree := t.TempDir()
			if err := released.Unpack(release, tree, testdata); err != nil {
				t.Fatal(err)
			}
			dir := filepath.Join(tree, testdata)
			accept(t, release, dir)
			all, _ := filepath.Glob(filepath.Join(dir, "*.txtar"))
			changed := 0
			for _, file := range all {
				if renew(t, file) {
					changed++
				}
			}
			if t.Logf("%d of %d scenarios differ from today's", changed, len(all)); len(all) == 0 {
				t.Fatal("the release has no scenarios")
			} else if changed > 0 {
				runScenarios(t, dir)
			}
		})
	}
}

// renew keeps random IDs from failing a scenario of a release. It removes the file if today's is the same, and tells
// whether it stays.
func renew(t *testing.T, file string) bool {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	then := wholeWords(string(text))
	now, _ := os.ReadFile(filepath.Join("testdata", filepath.Base(file)))
	differs := string(now) != then
	if differs {
		err = os.WriteFile(file, []byte(then), 0o644)
	} else {
		err = os.Remove(file)
	}
	if err != nil {
		t.Fatal(err)
	}
	return differs
}

// accept makes the accepted changes to the scenarios of a release.
func accept(t *testing.T, release, dir string) {
	t.Helper()
	differences, err := released.Accepted(release)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range differences {
		if d.Where == "day" {
			continue
		}
		file := filepath.Join(dir, d.Where+".txtar")
		text, _ := os.ReadFile(file)
		before, after, found := strings.Cut(string(text), "\n"+d.Old+"\n")
		if !found {
			t.Fatalf("accepted.txt: scenario %s of %s has no line %q", d.Where, release, d.Old)
		}
		if d.New != "" {
			before += "\n" + d.New
		}
		if err := os.WriteFile(file, []byte(before+"\n"+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
