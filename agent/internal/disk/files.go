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

	writing sync.Mutex              // held during the writes of Write, so that a retry never overtakes a newer one
	unsaved map[string]func() error // the writes of Write that have failed; guarded by writing
}

// NewFiles returns Files without failures.
func NewFiles(log *slog.Logger) *Files { return &Files{log: log, unsaved: map[string]func() error{}} }

// Saved returns the function that takes the result of each write of a file. what names the file for people.
func (k *Files) Saved(what string) func(error) {
	return func(err error) { k.note(what, err) }
}

// Write calls write. If that fails, Retry calls it again until it succeeds, or until the next Write or Abandon for the
// same file. what names the file for people.
func (k *Files) Write(what string, write func() error) {
	k.writing.Lock()
	defer k.writing.Unlock()
	k.try(what, write)
}

// try writes a file once. Its caller holds k.writing.
func (k *Files) try(what string, write func() error) {
	err := write()
	k.note(what, err)
	if err != nil {
		k.unsaved[what] = write
	} else {
		delete(k.unsaved, what)
	}
}

// Abandon ends the retries of a file of Write, and forgets its failure. No retry is running when it returns.
func (k *Files) Abandon(what string) {
	k.writing.Lock()
	defer k.writing.Unlock()
	delete(k.unsaved, what)
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.bad, what)
}

func (k *Files) writeAgain() {
	k.writing.Lock()
	defer k.writing.Unlock()
	for what, write := range k.unsaved {
		k.try(what, write)
	}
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

// Retry calls save and the failed writes of Write once a second while a file can't be saved, until ctx ends.
func (k *Files) Retry(ctx context.Context, save func()) {
	for sleep.Beat(ctx, keepRetry) {
		if k.Err() != nil {
			save()
			k.writeAgain()
		}
	}
}
