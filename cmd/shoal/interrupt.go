package main

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// readers are the commands that read the user's files, with the time that each gets to end after a signal. Opening
// a pipe and reading a terminal can't be cancelled. The commands that change the cluster may need 5 s to learn
// whether their last request took effect.
var readers = map[string]time.Duration{
	"shoal stack config":  200 * time.Millisecond,
	"shoal stack deploy":  6 * time.Second,
	"shoal secret create": 6 * time.Second,
	"shoal secret update": 6 * time.Second,
	"shoal config create": 6 * time.Second,
	"shoal config update": 6 * time.Second,
}

// exitInterrupted is the status of a command that a signal has ended, as in shells.
const exitInterrupted = 130

// exitAfterSignal ends the process if one of the readers doesn't end in time after a signal, or gets a second
// signal. release stops catching signals. The returned function stops the watch.
func exitAfterSignal(ctx context.Context, release func(), root *cobra.Command, args []string) (stop func()) {
	cmd, _, err := root.Find(args)
	if err != nil {
		return func() {} // execute reports it
	}
	grace, ok := readers[cmd.CommandPath()]
	if !ok {
		return func() {}
	}
	cancel := context.AfterFunc(ctx, func() {
		release()
		time.Sleep(grace)
		cli.WriteError(os.Stderr, cli.AfterChanges(ctx, errors.New("interrupted")))
		os.Exit(exitInterrupted)
	})
	return func() { cancel() }
}
