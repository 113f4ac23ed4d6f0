package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestSignalEndsReading: a signal ends a command that waits for the content of a file.
func TestSignalEndsReading(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args   []string
		signal syscall.Signal
	}{
		{[]string{"stack", "config", "-c"}, syscall.SIGINT},
		{[]string{"stack", "deploy", "shop", "-c"}, syscall.SIGTERM},
		{[]string{"secret", "create", "key"}, syscall.SIGINT},
	} {
		t.Run(c.args[0]+" "+c.args[1], func(t *testing.T) {
			t.Parallel()
			pipe := filepath.Join(t.TempDir(), "pipe")
			if err := syscall.Mkfifo(pipe, 0o600); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, self, append(c.args, pipe)...)
			cmd.Env = append(os.Environ(), "SHOAL_TEST_RUN=1", "SHOAL_SOCKET="+pipe+".none")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			// The pipe opens for writing once the command reads it.
			w, err := os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
			for ; err != nil && ctx.Err() == nil; w, err = os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0) {
				time.Sleep(10 * time.Millisecond)
			}
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = w.Close() }()
			if err := cmd.Process.Signal(c.signal); err != nil {
				t.Fatal(err)
			}
			if err := cmd.Wait(); ctx.Err() != nil || cmd.ProcessState.ExitCode() <= 0 {
				t.Errorf("the command didn't fail by itself: %v", err)
			}
		})
	}
}
