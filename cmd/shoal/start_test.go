package main

import (
	"os/exec"
	"strings"
	"testing"
)

// TestNoSlowStart: each command runs the init functions of all packages, and so do the shim, the start and each health
// check of a task. This library would double their time, and allocate 1.7 MB in every shim.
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
