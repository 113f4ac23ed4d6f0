// Package needtest lets a test say what it needs: root, a program, a part of the kernel, or time.
//
// A test that lacks one of these is skipped. In a strict run it fails instead, unless the suite has left it out on
// purpose. scripts/test makes a run strict if it has root and has installed the suite's packages.
package needtest

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Strict reports whether the machine must have all that the suite's tests need.
func Strict() bool { return os.Getenv("SHOAL_TEST_STRICT") != "" }

// Missing ends a test that lacks something: it skips the test, or fails it in a strict run.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if Strict() {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Root ends a test that doesn't run as root.
func Root(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		Missing(t, "needs root")
	}
}

// Programs ends a test unless all these programs are on the PATH.
//
// The quick suites list their programs in SHOAL_TEST_PROGRAMS. They skip a test that needs another one even if the
// machine has it, so that they take the same time everywhere.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	listed := strings.Fields(os.Getenv("SHOAL_TEST_PROGRAMS"))
	for _, name := range names {
		if len(listed) > 0 && !slices.Contains(listed, name) {
			t.Skipf("needs the program %s: runs in make test-full", name)
		}
	}
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, "needs the program %s: run 'make setup' as root", name)
		}
	}
}

// Kernel ends a test if the probe for a module or another part of the kernel has returned an error.
func Kernel(t testing.TB, probed error) {
	t.Helper()
	if probed != nil {
		Missing(t, "needs another kernel: %v", probed)
	}
}

// Time skips a slow test under -short. The make target runs it.
func Time(t testing.TB, target string) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: runs in make " + target)
	}
}

// Minutes skips a test that is too slow for a plain "go test", unless SHOAL_TEST_LONG is set. The make target sets it.
func Minutes(t testing.TB, target string) {
	t.Helper()
	if os.Getenv("SHOAL_TEST_LONG") == "" {
		t.Skip("takes minutes: runs in make " + target)
	}
}
