// Package versionstest builds the last release from the repository's history, for the tests of upgrades. No test builds
// another old commit: package recordings has the data of the older releases.
//
// TestReleaseAndCurrent of internal/state applies one log with both builds, and compares their states. TestUpgrade of
// integration upgrades a cluster under load, with a downgrade half-way.
package versionstest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// The last release.
const (
	Commit = "bfeb93d" // as in scripts/released
	Level  = 29        // its feature level
)

// Need leaves a test that builds the release to "make test-upgrade". scripts/suites.sh finds the tests by this call.
func Need(t testing.TB) {
	t.Helper()
	needtest.Time(t, "test-upgrade")
}

// Shoal returns the path of the release's shoal. It is built once for all suites, and kept in bin of the repository at
// repo. In a clone without the history, the test is skipped.
func Shoal(t testing.TB, repo string) string {
	t.Helper()
	return Program(t, repo, "shoal", "")
}

// Program is like Shoal for the program cmd/NAME. source, if given, is the only file of a program that the release lacks.
func Program(t testing.TB, repo, name, source string) string {
	t.Helper()
	if testing.Short() {
		t.Fatal("short tests build no old version: call versionstest.Need(t) first")
	}
	path, err := filepath.Abs(filepath.Join(repo, "bin", "versions", Commit, name))
	must(t, err)
	if isFresh(path, source) {
		return path
	}

	// Tests that run side by side wait for the first one's build.
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	lock, err := os.Create(path + ".lock")
	must(t, err)
	defer lock.Close()
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	if !isFresh(path, source) {
		build(t, unpack(t, repo), name, source, path)
	}
	return path
}

// isFresh reports whether a program exists, and is newer than its source if it has one.
func isFresh(program, source string) bool {
	built, err := os.Stat(program)
	if err != nil {
		return false
	}
	changed, err := os.Stat(source)
	return err != nil || built.ModTime().After(changed.ModTime())
}

// unpack returns a temporary directory with the release's source.
func unpack(t testing.TB, repo string) string {
	t.Helper()
	if out, err := exec.Command("git", "-C", repo, "cat-file", "-e", Commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("upgrades are NOT TESTED: commit %s is not in this clone: run 'git fetch --unshallow': %s", Commit, out)
	}
	tree := t.TempDir()
	cmd := exec.Command("sh", "-c", fmt.Sprintf("git archive %s | tar x -C %s", Commit, tree))
	cmd.Dir = repo
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("git archive %s: %v\n%s", Commit, err, out)
	}
	return tree
}

func build(t testing.TB, tree, name, source, path string) {
	t.Helper()
	if source != "" {
		text, err := os.ReadFile(source)
		must(t, err)
		dir := filepath.Join(tree, "cmd", name)
		must(t, os.MkdirAll(dir, 0o755))
		must(t, os.WriteFile(filepath.Join(dir, "main.go"), text, 0o644))
	}
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-w -X main.version=old",
		"-o", path+".new", "./cmd/"+name)
	cmd.Dir, cmd.Env = tree, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off", "GOGC=400")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s of %s: %v\n%s", name, Commit, err, out)
	}
	must(t, os.Rename(path+".new", path))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
