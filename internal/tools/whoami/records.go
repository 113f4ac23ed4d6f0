package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// keepRecords runs the server of package app with its files below a directory, and returns its exit status.
func keepRecords(root string) int {
	stopped, release := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer release()
	return app.Process{
		Env: app.Environment(os.Environ()), Path: func(name string) string { return filepath.Join(root, name) },
		Stdout: os.Stdout, Stderr: os.Stderr, Terminated: stopped.Done(),
	}.Run(context.Background(), []string{"serve"})
}
