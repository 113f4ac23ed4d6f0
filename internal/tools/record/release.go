package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// release is a version that users have.
type release struct {
	version, commit string
	level           int
	newest          bool
	player          *player
}

func addRelease(version, commit string) error {
	short, err := exec.Command("git", "rev-parse", "--short=7", commit+"^{commit}").Output()
	if err != nil {
		return fmt.Errorf("commit %s is not in this clone: %w", commit, err)
	}
	if err := os.MkdirAll(filepath.Join(dataDir, version), 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dataDir, version, "commit"), short, 0o644)
}

// openReleases returns the recorded releases, oldest first. Their players end with this process.
func openReleases() ([]*release, error) {
	folders, err := os.ReadDir(dataDir)
	if err != nil {
		return nil, err
	}
	var all []*release
	for _, f := range folders {
		commit, err := os.ReadFile(filepath.Join(dataDir, f.Name(), "commit"))
		if err != nil {
			return nil, err
		}
		r := &release{version: f.Name(), commit: strings.TrimSpace(string(commit))}
		if err := r.startPlayer(); err != nil {
			return nil, fmt.Errorf("release %s: %w", r.version, err)
		}
		all = append(all, r)
	}
	slices.SortStableFunc(all, func(a, b *release) int { return cmp.Compare(a.level, b.level) })
	all[len(all)-1].newest = true
	return all, nil
}

func find(all []*release, version string) *release {
	for _, r := range all {
		if r.version == version {
			return r
		}
	}
	return nil
}

// findState sets $STATE. Releases up to 1.1.0 have the package in control/state.
const findState = "STATE=internal/state; [ -d $STATE ] || STATE=control/state\n"

// inTree runs a shell script in a fresh copy of the release's source. $TOP is the current repository there, and $STATE
// the folder of the release's package state.
func (r *release) inTree(script string, env ...string) error {
	top, err := os.Getwd()
	if err != nil {
		return err
	}
	tree, err := os.MkdirTemp("", "shoal-record")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tree)
	cmd := exec.Command("sh", "-ec", `git -C "$TOP" archive `+r.commit+" | tar x\n"+findState+script)
	cmd.Dir = tree
	cmd.Env = slices.Concat(os.Environ(), env, []string{"TOP=" + top, "CGO_ENABLED=0", "GOWORK=off"})
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w in the tree of %s:\n%s", err, r.commit, out)
	}
	return nil
}

// build returns the release's program cmd/NAME. source, if given, is the only file of a program that the release lacks.
func (r *release) build(name, source string) (string, error) {
	path, err := filepath.Abs(filepath.Join("bin", "versions", r.commit, name))
	if err != nil || isFresh(path, source) {
		return path, err
	}
	return path, r.inTree(`
		if [ -n "$SOURCE" ]; then mkdir "cmd/$NAME"; sed "s#/internal/state\"#/$STATE\"#" "$TOP/$SOURCE" >"cmd/$NAME/main.go"; fi
		go build -trimpath -buildvcs=false -ldflags "-X main.version=old" -o "$TO" "./cmd/$NAME"`,
		"NAME="+name, "SOURCE="+source, "TO="+path)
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
