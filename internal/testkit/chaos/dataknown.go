package chaos

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/records"
)

// knownFailures are the findings that don't fail a run: a kind, and facts that must all hold. The days' list has a
// scenario for each.
var knownFailures = []string{"job-unasked"}

func isKnown(f records.Finding) bool {
	return slices.ContainsFunc(knownFailures, func(line string) bool {
		words := strings.Fields(line)
		return words[0] == string(f.Kind) && !slices.ContainsFunc(words[1:], func(fact string) bool { return !slices.Contains(f.Facts, fact) })
	})
}
