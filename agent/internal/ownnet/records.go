// Package ownnet remembers which tasks own their network namespace (spec.Handover), and how far each
// namespace was set up. A task's specification can't tell the next agent: a task that has joined the
// namespace and changed it may be gone by then.
package ownnet

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/base/durable"
)

// Records is a directory with a file for each such task. The empty one keeps nothing.
type Records string

// Set notes that a task owns its namespace, whose attachments are wired up to a version of the task.
func (r Records) Set(task string, wired uint64) error {
	if r == "" {
		return nil
	}
	if err := os.MkdirAll(string(r), 0o700); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(string(r), task), []byte(strconv.FormatUint(wired, 10)+"\n"))
}

// Get returns what Set has noted. Of a damaged record, and of none, it returns otherwise.
func (r Records) Get(task string, otherwise uint64) (wired uint64, owns bool) {
	if r == "" {
		return otherwise, false
	}
	b, err := os.ReadFile(filepath.Join(string(r), task))
	if err != nil {
		return otherwise, false
	}
	if wired, err = strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64); err != nil {
		return otherwise, true
	}
	return wired, true
}

// Forget removes a task's record, if it has one.
func (r Records) Forget(task string) error {
	if r == "" {
		return nil
	}
	return os.RemoveAll(filepath.Join(string(r), task))
}

// Keep removes the records of all other tasks.
func (r Records) Keep(tasks []string) error {
	files, _ := os.ReadDir(string(r)) // there may never have been a record
	var errs []error
	for _, f := range files {
		if !slices.Contains(tasks, f.Name()) {
			errs = append(errs, r.Forget(f.Name()))
		}
	}
	return errors.Join(errs...)
}
