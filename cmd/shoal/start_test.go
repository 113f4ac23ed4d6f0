package main

import (
	"os/exec"
	"strings"
	"testing"
)

// TestNoSlowStart: each command runs the init functions of all packages.
func TestNoSlowStart(t *testing.T) {
	deps, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	const slow = "github.com/santhosh-tekuri/jsonschema"
	if strings.Contains(string(deps), slow) {
		t.Errorf("the binary has %s, which compiles schemas at each start: see 'go mod why -m %[1]s/v6'", slow)
	}
}
