package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestShimStartsEarly: a shim runs before the large packages are initialized, whose memory it would keep.
func TestShimStartsEarly(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	shim := exec.Command(self, "task-shim")
	shim.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, _ := shim.CombinedOutput() // it fails, because it has no task
	for name, want := range map[string]bool{"os": true, "net/http": false, "google.golang.org/grpc": false} {
		if got := strings.Contains(string(out), "init "+name+" @"); got != want {
			t.Errorf("package %s is initialized in a shim: %t, want %t", name, got, want)
		}
	}
}
