package runner

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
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
