// Package uitest finds what the tests of the page in Chromium need.
package uitest

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// Command returns the command line that runs a script of internal/feature/ui/web/test, with further environment
// variables. web is the directory internal/feature/ui/web. Without a browser, the test is skipped.
func Command(t *testing.T, web, script string, env ...string) []string {
	t.Helper()
	browser := cmp.Or(os.Getenv("SHOAL_CHROMIUM"), "chromium")
	needtest.Programs(t, browser, "node")
	chromium, noChromium := exec.LookPath(browser)
	node, noNode := exec.LookPath("node")
	_, noModules := os.Stat(filepath.Join(web, "node_modules", "playwright-core"))
	if err := errors.Join(noChromium, noNode, noModules); err != nil {
		needtest.Missing(t, "run 'scripts/setup ui': %v", err)
	}
	argv := append([]string{"env", "SHOAL_CHROMIUM=" + chromium}, env...)
	return append(argv, node, "--test-reporter=spec", filepath.Join(web, "test", script))
}
