// Package uitest finds what the tests of the page in Chromium need.
package uitest

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Command returns the command line that runs a script of ui/web/test, with further environment
// variables. web is the directory ui/web. Without a browser, the test is skipped.
func Command(t *testing.T, web, script string, env ...string) []string {
	t.Helper()
	chromium, noChromium := exec.LookPath(cmp.Or(os.Getenv("SHOAL_CHROMIUM"), "chromium"))
	node, noNode := exec.LookPath("node")
	_, noModules := os.Stat(filepath.Join(web, "node_modules", "playwright-core"))
	if err := errors.Join(noChromium, noNode, noModules); err != nil {
		if os.Getenv("SHOAL_TEST_STRICT") != "" {
			t.Fatalf("run 'scripts/setup ui': %v", err)
		}
		t.Skipf("run 'scripts/setup ui': %v", err)
	}
	argv := append([]string{"env", "SHOAL_CHROMIUM=" + chromium}, env...)
	return append(argv, node, "--test-reporter=spec", filepath.Join(web, "test", script))
}
