package disk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// Files remembers which of the agent's files the disk refuses, so that each refusal is
// told once, and is known as long as it lasts.
type Files struct {
	log *slog.Logger
	mu  sync.Mutex
	bad map[string]error
}

// NewFiles returns Files without failures.
func NewFiles(log *slog.Logger) *Files { return &Files{log: log} }

// Saved returns the function that takes the result of each write of a file. what names the file for people.
func (k *Files) Saved(what string) func(error) {
	return func(err error) { k.note(what, err) }
}

func (k *Files) note(what string, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, was := k.bad[what]
	switch {
	case err != nil:
		if k.bad == nil {
			k.bad = map[string]error{}
		}
		k.bad[what] = err
		if !was {
			k.log.Warn("can't save a file; retrying", "file", what, "error", err)
		}
	case was:
		delete(k.bad, what)
		k.log.Info("file saved again", "file", what)
	}
}

// Err returns why files can't be saved, or nil.
func (k *Files) Err() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var errs []error
	for _, what := range slices.Sorted(maps.Keys(k.bad)) {
		errs = append(errs, fmt.Errorf("can't save %s: %w", what, k.bad[what]))
	}
	if len(errs) == 0 {
		return nil
	}
	return errors.Join(errs...)
}

const keepRetry = time.Second

// Retry calls save once a second while a file can't be saved, until ctx ends.
func (k *Files) Retry(ctx context.Context, save func()) {
	for sleep.Beat(ctx, keepRetry) {
		if k.Err() != nil {
			save()
		}
	}
}
