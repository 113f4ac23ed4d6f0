package world

import (
	"context"
	"errors"
	"os"
	"path/filepath"
)

// install makes a program the shoal of this world's agents and commands. Those that run keep theirs.
func (w *World) install(program string) error {
	w.binaries = filepath.Join(w.Dir, "bin")
	b, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	next := filepath.Join(w.binaries, "next")
	if err := errors.Join(os.MkdirAll(w.binaries, 0o755), os.WriteFile(next, b, 0o755)); err != nil {
		return err
	}
	return os.Rename(next, filepath.Join(w.binaries, "shoal"))
}

// Upgrade gives a world of ReleaseLab today's shoal, as docs/operate/upgrade.md says: one agent after the other. It returns when
// the feature level has risen.
func (w *World) Upgrade(ctx context.Context) error {
	if err := w.install(filepath.Join(binaries, "shoal")); err != nil {
		return err
	}
	for _, n := range w.Nodes {
		if err := errors.Join(n.StopAgent(), n.Start()); err != nil {
			return err
		}
		if err := Await(ctx, func() error {
			_, _, err := n.API.Nodes(ctx)
			return err
		}); err != nil {
			return err
		}
	}
	return Await(ctx, func() error { return w.ready(ctx) })
}
