package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// maxFolded is how many effects of one cause are printed without -o wide.
const maxFolded = 3

type check = shoalv1.DoctorResponse_Check

// printChecks prints one line for each cause, and its effects below it. These get no advice, which would mislead.
func printChecks(w io.Writer, resp *shoalv1.DoctorResponse, wide bool) {
	checks, effects := resp.GetChecks(), map[*check][]string{}
	rootOf := func(c *check) *check {
		if i := int(c.GetFollows()); i > 0 && i <= len(checks) {
			return checks[i-1]
		}
		return c
	}
	for _, c := range client.ByCause(checks) {
		if root := rootOf(c); root != c {
			effects[root] = append(effects[root], fmt.Sprintf("%-13s %s", c.GetName(), c.GetMessage()))
			if c.GetStatus() == "error" {
				root.Status = "error" // it makes the exit status 1
			}
		}
	}
	for _, c := range client.ByCause(slices.DeleteFunc(slices.Clone(checks), func(c *check) bool { return rootOf(c) != c })) {
		line := fmt.Sprintf("%-8s %-13s %s", checkWord(c.GetStatus()), c.GetName(), c.GetMessage())
		if c.GetHint() != "" {
			line += ": " + c.GetHint()
		}
		fmt.Fprintln(w, line)
		for i, effect := range effects[c] {
			if left := len(effects[c]) - i; i >= maxFolded && left > 1 && !wide {
				fmt.Fprintf(w, "%-8s and %d more, which -o wide lists\n", "  so", left)
				break
			}
			fmt.Fprintf(w, "%-8s %s\n", "  so", effect)
		}
	}
	if !wide {
		return
	}
	for _, o := range resp.GetObjects() {
		line := fmt.Sprintf("%-8s %-13s %s: %s, for %s", checkWord(o.GetPhase()), o.GetReconciler(), o.GetObject(), o.GetOp(),
			time.Since(time.UnixMilli(o.GetSinceMs())).Round(time.Second))
		if o.GetError() != "" {
			line += fmt.Sprintf(": %s (tried %d times)", o.GetError(), o.GetTries())
		}
		fmt.Fprintln(w, line)
	}
}
