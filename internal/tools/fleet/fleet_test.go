package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"github.com/shoalnet/shoal/internal/testkit/slowtest"
)

func TestMain(m *testing.M) {
	if os.Getenv("SHOAL_FLEET_TEST") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// TestSmallFleet runs all steps of "make scale". The run fails if a virtual IP stays wrong.
func TestSmallFleet(t *testing.T) {
	slowtest.Skip(t)
	needtest.Root(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], strings.Fields("-nodes 8 -services 6 -replicas 2 -per-network 2 -published 1 -rack 2 -large-above 2 -idle 1s")...)
	cmd.Env = append(os.Environ(), "SHOAL_FLEET_TEST=1", "GORACE=halt_on_error=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "the leader's machine is lost") {
		t.Fatalf("%v\n%s", err, out)
	}
}
