package client

import (
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// TestByCause checks that doctor's first line is the cause, and not one of its effects.
func TestByCause(t *testing.T) {
	checks := []*shoalv1.DoctorResponse_Check{{Name: "cluster", Status: "ok"}, {Name: "gossip", Status: "warn"}, {Name: "managers", Status: "error"}, {Name: "disk", Status: "error"}, {Name: "paths", Status: "ok"}, {Name: "overlay", Status: "error"}}
	var got []string
	for _, c := range ByCause(checks) {
		got = append(got, c.Name)
	}
	if s := strings.Join(got, " "); s != "disk managers overlay gossip cluster paths" {
		t.Errorf("order %s", s)
	}
	if checks[0].Name != "cluster" {
		t.Error("ByCause changed its argument")
	}
}
