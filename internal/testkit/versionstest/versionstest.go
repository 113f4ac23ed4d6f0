// Package versionstest builds programs of an older Shoal, from its history, for tests of
// what old and new builds make of each other. It builds each feature level from the commit in [Levels].
//
// TestOldestAndNewest of internal/state compares the current build with the oldest build that has a level. Both apply
// the same log, which contains every kind of command. Their state must be the same after each entry, and also after
// each loads the other's snapshot. Builds of level 0 aren't compared: they skip log entries that they can't decode.
//
// TestUpgrade of integration upgrades a cluster from the last release to the current build under load. Half-way, it
// downgrades a node and upgrades it again.
package versionstest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// Levels has a commit of each feature level, by level: what is stored has its format.
// docs/design/levels.md lists them, too.
var Levels = []string{
	"cf9e416", FirstLevel, "1f3244a", "81a690c", Released, "acf3664", "a3008e0", "b247dad", "4cc0a91", "0e1e1f6",
	"7318ba9", "4053308", "d752148", "4014b8e", "2518d0f", "3f5ef5d", "2a5dc00", "7770af7", "0e7b654",
	"fb06958", "4a0cc17", "18b32fc", "db34a16", "2bd8736", "392f642", "75a4b97", "63c58b9", "b2c285a", "9c0037f",
	"bfeb93d",
}

// FirstLevel is the commit of the first build that has a feature level: all newer ones
// work with it in one cluster.
const FirstLevel = "40a744c"

// These are the commits of builds that users have: their programs, scripts and data go on to work.
const (
	Released     = "de22702" // the oldest
	BeforeMesh   = "8d87fee" // the last without the mesh, and with the former use of IPVS
	BeforeOne    = "098e1f9" // the last before version 1.0.0
	One          = "2d19d6a" // version 1.0.0
	LastReleased = "bfeb93d" // the one in scripts/released
)

// Need leaves a test that builds an older version to "make test-upgrade". scripts/suites.sh finds the tests by this call.
func Need(t testing.TB) {
	t.Helper()
	needtest.Time(t, "test-upgrade")
}

// Build returns a program of a commit, cmd/NAME. It is built once, and kept in bin of the
// repository at repo. source, if there is one, is the program's only file: one that the
// commit does not have. Where there is no history the test is skipped.
func Build(t testing.TB, repo, commit, name, source string) string {
	t.Helper()
	if testing.Short() {
		t.Fatal("short tests build no old version: call versionstest.Need(t) first")
	}
	repo, err := filepath.Abs(repo)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(repo, "bin", "versions", commit, name)
	if fi, err := os.Stat(path); err == nil && !newer(source, fi) {
		return path
	}
	if out, err := exec.Command("git", "-C", repo, "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED, and upgrades are NOT TESTED: commit %s is not in this clone (shallow?), and its build is the old one: %s", commit, out)
	}
	tree := t.TempDir()
	cmd := exec.Command("sh", "-c", fmt.Sprintf("git archive %s | tar x -C %s", commit, tree))
	cmd.Dir = repo
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("git archive %s: %v\n%s", commit, err, out)
	}
	if source != "" {
		b, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(tree, "cmd", name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "main.go"), b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return build(t, path, tree, commit, name)
}

// newer tells whether a file was changed after another.
func newer(file string, than os.FileInfo) bool {
	fi, err := os.Stat(file)
	return err == nil && fi.ModTime().After(than.ModTime())
}

func build(t testing.TB, path, tree, commit, name string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	tmp := fmt.Sprintf("%s.%d", path, os.Getpid())
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags", "-X main.version=old", "-o", tmp, "./cmd/"+name)
	cmd.Dir, cmd.Env = tree, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -buildvcs=false", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s of %s: %v\n%s", name, commit, err, out)
	}
	if err := os.Rename(tmp, path); err != nil {
		t.Fatal(err)
	}
	return path
}
