package unixsock

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// watch calls look again and again, until the function that it returns is called.
func watch(look func()) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				look()
			}
		}
	})
	return func() { close(done); wg.Wait() }
}

// listenOften opens and closes a socket many times, and checks its mode each time.
func listenOften(t *testing.T, network, path string, mode os.FileMode) {
	t.Helper()
	for range 300 {
		ln, err := Listen(network, path, mode)
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != mode {
			t.Errorf("the socket is %v (%v), want the mode %o", info, err, mode)
		}
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestModeIsNeverWider(t *testing.T) {
	for network, mode := range map[string]os.FileMode{"unix": 0o660, "unixpacket": 0o600} {
		for _, umask := range []int{0, 0o022, 0o077} {
			t.Run(fmt.Sprint(network, umask), func(t *testing.T) {
				defer unix.Umask(unix.Umask(umask))
				path := filepath.Join(t.TempDir(), "s")
				var seen os.FileMode
				stop := watch(func() {
					if info, err := os.Stat(path); err == nil {
						seen |= info.Mode().Perm()
					}
				})
				defer func() {
					stop()
					if seen&^mode != 0 {
						t.Errorf("the socket had the mode %o, want at most %o", seen, mode)
					}
				}()
				listenOften(t, network, path, mode)
			})
		}
	}
}

func TestOtherFilesKeepTheirMode(t *testing.T) {
	defer unix.Umask(unix.Umask(0o022))
	dir := t.TempDir()
	folder := filepath.Join(dir, "folder")
	defer watch(func() {
		if err := os.Mkdir(folder, 0o755); err != nil {
			t.Error(err)
		}
		if info, err := os.Stat(folder); err == nil && info.Mode().Perm() != 0o755 && !t.Failed() {
			t.Errorf("a folder that was made meanwhile has the mode %o, want 755", info.Mode().Perm())
		}
		if err := os.Remove(folder); err != nil {
			t.Error(err)
		}
	})()
	listenOften(t, "unix", filepath.Join(dir, "s"), 0o600)
}
