package versionstest

import (
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestCommit checks that the scripts compare with the same commit.
func TestCommit(t *testing.T) {
	b, err := os.ReadFile("../../../scripts/released")
	if err != nil || !strings.HasPrefix(string(b), Commit) {
		t.Errorf("scripts/released has %q (%v), want %s", b, err, Commit)
	}
}

// TestShoal builds the release. The scripts run it before the tests that need the release.
func TestShoal(t *testing.T) {
	needtest.Minutes(t, "test-unit-long")
	if _, err := os.Stat(Shoal(t, "../../..")); err != nil {
		t.Fatal(err)
	}
}
