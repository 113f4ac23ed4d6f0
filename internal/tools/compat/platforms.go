package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// portable are the packages that build for macOS and Windows: those for programs, and the commands that only talk to an
// agent.
var portable = slices.Concat(promised, []string{"./cmd/shoal"}, commands())

// commands returns the directories of the commands, without those below linux.
func commands() []string {
	dirs, _ := filepath.Glob("cmd/shoal/internal/*cmd") // fails only for a bad pattern
	for i, dir := range dirs {
		dirs[i] = "./" + dir
	}
	return dirs
}

// platforms has the packages that must build for each platform besides linux/amd64.
var platforms = []struct {
	name     string
	packages []string
}{
	{"darwin/arm64", portable},
	{"windows/amd64", portable},
	{"linux/arm64", []string{"./..."}},
	{"linux/arm", []string{"./cmd/shoal"}},
}

// builds returns the reasons why packages don't build for a platform, each with the first package that it stops.
func (t *tree) builds(platform string, patterns []string) error {
	pkgs, err := t.load(platform, patterns...)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range pkgs {
		known := func(err error) bool { return errors.Is(err, p.err) }
		if !p.DepOnly && p.err != nil && !slices.ContainsFunc(errs, known) {
			errs = append(errs, fmt.Errorf("%s: %w", p.ImportPath, p.err))
		}
	}
	if len(errs) > 0 {
		errs = append(errs, errors.New("move what needs one system into a file with a build constraint"))
	}
	return errors.Join(errs...)
}
