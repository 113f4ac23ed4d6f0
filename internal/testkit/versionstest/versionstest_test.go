package versionstest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestLevels: docs/design/levels.md has the same commits.
func TestLevels(t *testing.T) {
	b, err := os.ReadFile("../../../docs/design/levels.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| ([0-9]+) \\| `([0-9a-f]{7})` \\|").FindAllSubmatch(b, -1)
	if len(rows) != len(Levels) {
		t.Fatalf("docs/design/levels.md has %d commits, want %d", len(rows), len(Levels))
	}
	for i, r := range rows {
		if string(r[1]) != fmt.Sprint(i) || string(r[2]) != Levels[i] {
			t.Errorf("docs/design/levels.md has %s for level %s, want %s for %d", r[2], r[1], Levels[i], i)
		}
	}
}

// TestLastReleased: the scripts compare with the same commit.
func TestLastReleased(t *testing.T) {
	b, err := os.ReadFile("../../../scripts/released")
	if err != nil || !strings.HasPrefix(string(b), LastReleased) {
		t.Errorf("scripts/released has %q (%v), want %s", b, err, LastReleased)
	}
}

// TestBeforeMesh builds that release. Tests in guests find it then, and need not compile it there.
func TestBeforeMesh(t *testing.T) {
	needtest.Minutes(t, "test-unit-long")
	if _, err := os.Stat(Build(t, "../../..", BeforeMesh, "shoal", "")); err != nil {
		t.Fatal(err)
	}
}
