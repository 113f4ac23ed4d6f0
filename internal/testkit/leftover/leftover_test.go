package leftover

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"testing"
)

// TestSweep: what a process held that was killed is removed, once, and nothing else.
func TestSweep(t *testing.T) {
	if at := os.Getenv("LEFTOVER_TEST"); at != "" {
		dir = at
		if _, err := Hold("lab", "killed"); err != nil {
			t.Fatal(err)
		}
		self, _ := os.FindProcess(os.Getpid())
		_ = self.Kill()
		select {}
	}
	dir = t.TempDir()
	cmd := exec.Command(os.Args[0], "-test.run=^TestSweep$")
	cmd.Env = append(os.Environ(), "LEFTOVER_TEST="+dir)
	if out, err := cmd.CombinedOutput(); err == nil || len(out) > 0 {
		t.Fatalf("the process wasn't killed: %v: %s", err, out)
	}
	release, err := Hold("lab", "ours")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Hold("lab", "ours"); err == nil {
		t.Error("one name is held twice")
	}
	var got []string
	remove := func(err error) func(string) error {
		return func(name string) error { got = append(got, name); return err }
	}
	failed := errors.New("busy")
	if err := Sweep("lab", remove(failed)); !errors.Is(err, failed) {
		t.Errorf("what can't be removed: %v", err)
	}
	for range 2 {
		if err := Sweep("lab", remove(nil)); err != nil {
			t.Error(err)
		}
	}
	release()
	if err := Sweep("lab", remove(nil)); err != nil {
		t.Error(err)
	}
	if want := []string{"killed", "killed"}; !slices.Equal(got, want) {
		t.Errorf("removed: %q, want %q", got, want)
	}
}
