// Package doctortest helps to test the checks of doctor.
package doctortest

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/doctor"
)

// Lines writes findings as 'shoal doctor' does.
func Lines(fs []doctor.Finding) string {
	var out []string
	for _, f := range fs {
		out = append(out, strings.TrimSuffix(f.Status+" "+f.Message+": "+f.Hint, ": "))
	}
	return strings.Join(out, "\n")
}

// Says fails unless a text has all parts.
func Says(t *testing.T, what, text string, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if !strings.Contains(text, p) {
			t.Errorf("%s: %q is missing in\n%s", what, p, text)
		}
	}
}

// Run runs a check on a node, and returns its findings as Lines writes them.
func Run(t *testing.T, n *doctor.Node, check doctor.Check) string {
	var fs []doctor.Finding
	for _, c := range doctor.Run(t.Context(), n, check).Checks {
		fs = append(fs, doctor.Finding{Status: c.Status, Message: c.Message, Hint: c.Hint})
	}
	return Lines(fs)
}
