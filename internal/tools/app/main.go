// App is the program of internal/testkit/app, for real containers.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// listen opens port 80 until ctx ends, if this is a server of a day. It answers with the ID of its task. Every
// simulated program listens, too.
func listen(ctx context.Context) {
	if os.Getenv("ROLE") == "" || !slices.Contains(os.Args, "serve") {
		return
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", ":80")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	context.AfterFunc(ctx, func() { _ = ln.Close() })
	go func() { // ends with ctx
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			_, _ = fmt.Fprint(conn, os.Getenv("TASK"))
			_ = conn.Close()
		}
	}()
}

func main() {
	stopped, release := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	listen(stopped)
	code := app.Process{
		Env: app.Environment(os.Environ()), Path: filepath.Clean, Terminated: stopped.Done(),
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
	}.Run(context.Background(), os.Args)
	release()
	os.Exit(code)
}
