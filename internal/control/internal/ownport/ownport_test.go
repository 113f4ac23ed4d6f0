package ownport

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestLeaderHandsOverOnlyToAMajorityThatCantConnect(t *testing.T) {
	// A manager is named by what it does: it reports, is slow, is dead, or finds the port closed.
	for managers, want := range map[string]bool{
		"":                             false,
		"closed":                       false,
		"closed closed":                true,
		"closed reports":               false,
		"closed dead":                  false,
		"slow slow":                    false,
		"closed closed closed dead":    true,
		"closed closed reports dead":   false,
		"closed closed closed reports": true,
	} {
		w := Watcher{Config{
			Voters: func() []string { return strings.Fields(managers) },
			Silent: func(id string) bool { return id != "reports" },
			Knock: func(_ context.Context, id string) (bool, error) {
				if id == "dead" {
					return false, errors.New("no answer")
				}
				return id == "closed", nil
			},
		}}
		if got := w.shutOut(t.Context()); got != want {
			t.Errorf("beside %q: %t", managers, got)
		}
	}
}
