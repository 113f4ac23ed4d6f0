package runner

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// A removal that the next attempt completes needs nobody's help, so only a repeated failure is an error.
func TestOnlyRepeatedFailuresAreErrors(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var log strings.Builder
		r := &runner{Tasks: &Tasks{log: slog.New(slog.NewTextHandler(&log, nil))}}
		failures := 2
		r.insist(t.Context(), "can't remove it", func(context.Context, string) error {
			if failures == 0 {
				return nil
			}
			failures--
			return errors.New("the shim has closed its connection")
		})
		got, want := regexp.MustCompile(`level=\w+`).FindAllString(log.String(), -1), []string{"level=WARN", "level=ERROR"}
		if !slices.Equal(got, want) {
			t.Errorf("the log has %v, want %v", got, want)
		}
	})
}

// Shims of the first releases still run after an upgrade of all nodes at once, and give no codes.
func TestErrorsWithoutCodes(t *testing.T) {
	for text, code := range map[string]string{
		"":                      "",
		spec.NeverStarted:       cause.NeverStarted,
		"exec /x: no such file": cause.CantStart,
		"it was not started":    cause.Other,
		"out of memory: the kernel killed it; its limit is 8MiB (exit status 137)":              cause.OutOfMemory,
		"exit status 1; out of memory: the kernel killed 2 of its processes; its limit is 8MiB": cause.OutOfMemory,
	} {
		if got := errCause(runtime.Status{Err: text}); got.Code != code || cause.Text(got) != text {
			t.Errorf("%q has the cause %q, want the code %q and the same text", text, got, code)
		}
	}
}
