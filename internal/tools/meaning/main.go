// Meaning checks that stack files and the answers of Docker's API mean what they meant to released versions of Shoal.
// It compares a build with the recordings in the directory released, in a lab, so it needs root. It runs in the
// module's root. scripts/compat calls it.
//
//	meaning BINARY                  compare; the exit status is 1 if a difference isn't accepted
//	meaning record COMMIT BINARY    record what the build of a released commit does
//
// cases has the stack files. accepted.txt lists the known differences, each with its words in CHANGELOG.md or
// docs/operate/upgrade.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// home is this tool's directory.
const home = "internal/tools/meaning"

// patience bounds a whole run.
const patience = 15 * time.Minute

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "compat: FAILED:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	switch {
	case len(args) == 1:
		return inLab(ctx, args[0], check)
	case len(args) == 3 && args[0] == "record":
		return inLab(ctx, args[2], func(ctx context.Context, s *site) error { return record(ctx, s, args[1]) })
	}
	return errors.New("usage: meaning BINARY, or meaning record COMMIT BINARY")
}

// recording returns the path of a release's file of stacks or answers.
func recording(commit, kind string) string { return filepath.Join(home, "released", commit+"."+kind) }

func record(ctx context.Context, s *site, commit string) error {
	answers, err := s.answers(ctx)
	if err != nil {
		return err
	}
	stacks, err := s.recordStacks(ctx)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(recording(commit, "answers"), []byte(answers.String()), 0o644),
		os.WriteFile(recording(commit, "stacks"), stacks, 0o644))
}

func check(ctx context.Context, s *site) error {
	files, _ := filepath.Glob(recording("*", "stacks")) // the pattern is valid
	if len(files) == 0 {
		return errors.New("there are no recordings: run this in the module's root")
	}
	now, err := s.answers(ctx)
	if err != nil {
		return err
	}
	var found []difference
	for _, file := range files {
		commit := strings.TrimSuffix(filepath.Base(file), ".stacks")
		was, err := os.ReadFile(recording(commit, "answers"))
		if err != nil {
			return err
		}
		stacks, count, err := s.checkStacks(ctx, commit)
		if err != nil {
			return err
		}
		old := parseFields(string(was))
		found = append(append(found, stacks...), old.lostIn(now, commit)...)
		fmt.Printf("compat: compared %d stacks and %d fields of Docker's answers with %s\n", count, len(old), commit)
	}
	list, err := os.ReadFile(filepath.Join(home, "accepted.txt"))
	changelog, changelogErr := os.ReadFile("CHANGELOG.md")
	steps, stepsErr := os.ReadFile("docs/operate/upgrade.md")
	if err := errors.Join(err, changelogErr, stepsErr); err != nil {
		return err
	}
	if err := judge(found, string(list), string(changelog)+string(steps)); err != nil {
		return err
	}
	fmt.Println("compat: ok: the changelog and the upgrade steps list all changes of meaning")
	return nil
}
