// Meaning checks that stack files and the answers of Docker's API mean what they meant to the last release.
// It compares a build with the recordings in the directory released, in a lab, so it needs root. It runs in the
// module's root. scripts/compat calls it.
//
//	meaning BINARY           compare; the exit status is 1 if a difference isn't accepted
//	meaning record BINARY    record what the release's build does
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
	case len(args) == 2 && args[0] == "record":
		return inLab(ctx, args[1], record)
	}
	return errors.New("usage: meaning BINARY, or meaning record BINARY")
}

// recording returns the path of the release's file of stacks or answers.
func recording(kind string) string { return filepath.Join(home, "released", kind+".txt") }

func record(ctx context.Context, s *site) error {
	answers, err := s.answers(ctx)
	if err != nil {
		return err
	}
	stacks, err := s.recordStacks(ctx)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(recording("answers"), []byte(answers.String()), 0o644),
		os.WriteFile(recording("stacks"), stacks, 0o644))
}

func check(ctx context.Context, s *site) error {
	was, err := os.ReadFile(recording("answers"))
	if err != nil {
		return fmt.Errorf("%w: run this in the module's root", err)
	}
	now, err := s.answers(ctx)
	if err != nil {
		return err
	}
	found, count, err := s.checkStacks(ctx)
	if err != nil {
		return err
	}
	old := parseFields(string(was))
	found = append(found, old.lostIn(now)...)
	fmt.Printf("compat: compared %d stacks and %d fields of Docker's answers with the last release\n", count, len(old))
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
