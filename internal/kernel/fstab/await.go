package fstab

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// neededTime is how long tasks wait for a mount that they need, while systemd tries.
	neededTime = 10 * time.Minute
	// likelyTime is that for a mount that they may use. It is systemd's default limit for a mount.
	likelyTime = 90 * time.Second
	lookEvery  = 500 * time.Millisecond
)

// Use is what a task takes from the node's file systems.
type Use struct {
	// Paths are the files and directories that it gets. "/" stands for any that it may find.
	Paths []string
	// Texts may name more paths: its arguments and variables.
	Texts []string
	// Shared is true if the task is known to write to shared storage, but not where.
	Shared bool
}

var pathInText = regexp.MustCompile(`(?:^|[\s=:,;'"<>(|&]|^-\w|//)(/[^/\s:,;'"<>()|&][^\s:,;'"<>()|&]*)`)

// named returns the paths of a use, without symbolic links.
func (t *Table) named(u Use) []string {
	paths := slices.Clone(u.Paths)
	for _, text := range u.Texts {
		if filepath.IsAbs(text) {
			paths = append(paths, text) // it may have spaces
		}
		for _, m := range pathInText.FindAllStringSubmatch(text, -1) {
			paths = append(paths, m[1])
		}
	}
	dirs, _ := t.mounted() // the caller has just read them
	shares := shares(t.entries(), dirs)
	for i, p := range paths {
		paths[i] = resolve(p, shares)
	}
	return paths
}

// Await returns once a task may start. It waits while systemd mounts a file system that the task needs or may use,
// and reports that to progress. It fails if one that the task needs is missing after that.
func (t *Table) Await(ctx context.Context, use Use, progress func(string)) error {
	if t == nil {
		return nil
	}
	defer t.orderSoon()
	if len(t.absent()) == 0 {
		return nil
	}
	paths := t.named(use)
	for {
		jobs := t.jobs(ctx) // first: a mount that ends meanwhile must not count as failed
		waitFor, err := t.obstacle(paths, use.Shared, jobs)
		if waitFor == "" {
			return err
		}
		progress("waiting for the node to mount " + waitFor)
		if !sleep.For(ctx, lookEvery) {
			return ctx.Err()
		}
	}
}

// obstacle returns a mount point to wait for, or else the error of one that is missing.
func (t *Table) obstacle(paths []string, shared bool, jobs []string) (waitFor string, err error) {
	for _, e := range t.absent() {
		needed := slices.ContainsFunc(paths, func(p string) bool { return within(p, e.dir) })
		likely := slices.ContainsFunc(paths, func(p string) bool { return within(e.dir, p) && (p != "/" || shared || !e.optional) })
		mounting := slices.Contains(jobs, e.unit())
		lasted := t.attempt(e.dir, mounting)
		switch {
		case mounting && (needed && lasted < neededTime || likely && lasted < likelyTime):
			waitFor = e.dir
		case needed && e.guarded():
			return "", fmt.Errorf("%s is not mounted, so the task would use the node's own disk: "+
				"run 'mount %s' on the node, or remove it from %s", e.dir, shellcmd.Quote(e.dir), e.file)
		}
	}
	return waitFor, nil
}

// attempt returns for how long tasks have seen systemd mount a directory. All tasks share that time.
func (t *Table) attempt(dir string, mounting bool) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !mounting {
		delete(t.since, dir)
		return 0
	}
	if t.since[dir].IsZero() {
		t.since[dir] = time.Now()
	}
	return time.Since(t.since[dir])
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
