package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// progress keeps a line about a run in a file, for scripts/progress.sh. A nil progress does nothing.
type progress struct {
	file     string
	packages int // that the run has; 0: unknown
	ended    int // packages
	written  time.Time
}

// newProgress returns nil if no script shows the progress.
func newProgress(label string, packages int) *progress {
	dir := os.Getenv("SHOAL_PROGRESS")
	if dir == "" {
		return nil
	}
	p := &progress{file: filepath.Join(dir, strconv.Itoa(os.Getpid())), packages: packages}
	p.write(label + ": compiling and starting the tests")
	return p
}

// update notes an event. It rewrites the line at most ten times a second for the many events of subtests.
func (p *progress) update(e event, r *run, begun map[string]bool) {
	if p == nil || e.Action == "output" {
		return
	}
	if e.Test == "" && slices.Contains([]string{"pass", "fail", "skip"}, e.Action) {
		p.ended++
	}
	if strings.Contains(e.Test, "/") && time.Since(p.written) < 100*time.Millisecond {
		return
	}
	line := fmt.Sprintf("%s: %d tests have passed", r.Label, r.Passed)
	if r.Failed > 0 {
		line += fmt.Sprintf(" and %d have FAILED", r.Failed)
	}
	if p.packages > 1 {
		line += fmt.Sprintf(", %d of %d packages are done", p.ended, p.packages)
	}
	p.write(line + "; now " + current(begun, p.packages > 2))
}

// current names a few of the running tests, or else of the running packages.
func current(begun map[string]bool, packages bool) string {
	var names []string
	for key, runs := range begun {
		pkg, test, _ := strings.Cut(strings.TrimPrefix(key, module), " ")
		switch {
		case !runs:
		case packages && test == "":
			names = append(names, pkg)
		case !packages && test != "":
			names = append(names, test)
		}
	}
	if len(names) == 0 {
		return "compiling"
	}
	slices.Sort(names)
	return strings.Join(names[max(0, len(names)-3):], ", ")
}

func (p *progress) write(line string) {
	p.written = time.Now()
	// A line of progress that is lost must not fail the tests.
	err := os.WriteFile(p.file+".new", []byte(line+"\n"), 0o644)
	if err == nil {
		_ = os.Rename(p.file+".new", p.file)
	}
}
