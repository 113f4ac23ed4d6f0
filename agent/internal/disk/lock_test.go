package disk

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestLockDir: one agent has a data directory, whatever the disk makes of the file that
// says so.
func TestLockDir(t *testing.T) {
	for name, prepare := range map[string]func(path string) error{
		"ordinary":         func(string) error { return nil },
		"a directory":      func(p string) error { return os.Mkdir(p, 0o700) },
		"a dangling link":  func(p string) error { return os.Symlink("/nowhere/at/all", p) },
		"of one that died": func(p string) error { return os.WriteFile(p, []byte("4711\n"), 0o600) },
	} {
		dir := t.TempDir()
		if err := prepare(filepath.Join(dir, "lock")); err != nil {
			t.Fatal(err)
		}
		l, err := LockDir(dir)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if _, err := LockDir(dir); err == nil || !strings.Contains(err.Error(), "in use by the agent with pid") {
			t.Errorf("%s: a second agent: %v", name, err)
		}
		l.Close()
		l, err = LockDir(dir)
		if err != nil {
			t.Errorf("%s: the next agent: %v", name, err)
			continue
		}
		l.Close()
	}
}

// A child has its parent's files from its fork to its exec.
func TestCloseWhileAChildHasTheFiles(t *testing.T) {
	dir := t.TempDir()
	l, err := LockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []*os.File{l.dir, l.file} {
		inherited, err := syscall.Dup(int(f.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer os.NewFile(uintptr(inherited), f.Name()).Close()
	}
	l.Close()
	if l, err = LockDir(dir); err != nil {
		t.Fatal(err)
	}
	l.Close()
}
