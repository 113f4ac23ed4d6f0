// App is the program of internal/testkit/app, for real containers.
package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

func main() {
	stopped, release := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	code := app.Process{
		Env: app.Environment(os.Environ()), Path: filepath.Clean, Terminated: stopped.Done(),
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
	}.Run(context.Background(), os.Args)
	release()
	os.Exit(code)
}
