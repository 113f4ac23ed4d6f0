package main

import (
	_ "embed" // for accepted.txt
	"errors"
	"fmt"
	"os"
	"strings"
)

//go:embed accepted.txt
var acceptedText string

// accepted returns the beginnings of the messages of intended changes.
func accepted() (out []string) {
	for line := range strings.Lines(acceptedText) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			out = append(out, line)
		}
	}
	return out
}

// keepsNames compares the tree's promised names with those of the commit in scripts/released.
func (t *tree) keepsNames() error {
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	const unpack = `git archive -o "$1/release.tar" "$(cat scripts/released)" && tar -x -C "$1" -f "$1/release.tar"`
	if _, err := t.run(nil, "sh", "-c", unpack, "sh", dir); err != nil {
		return fmt.Errorf("unpack the last release; a shallow clone needs 'git fetch --unshallow': %w", err)
	}
	old, oldErr := newTree(dir).names(promised...)
	now, nowErr := t.names(promised...)
	if err := errors.Join(oldErr, nowErr); err != nil {
		return err
	}
	return compare(old, now, accepted())
}
