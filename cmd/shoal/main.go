// Shoal is the one binary: the command line, the node's agent (shoal agent),
// and the helpers that the agent starts for its tasks.
//
// This package is the only place that picks real implementations of what the
// agent takes as interfaces, and the only one that exits the process.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cni"
	"github.com/shoalnet/shoal/runtime/attached"
	"github.com/shoalnet/shoal/runtime/container"
	"github.com/shoalnet/shoal/runtime/process"
)

func main() {
	// The helpers of a task are this binary, too: they never come back here.
	if handled, code := process.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := container.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := attached.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	if handled, code := cni.Dispatch(os.Args, version, cmp.Or(os.Getenv("SHOAL_SOCKET"), defaultSocket)); handled {
		os.Exit(code)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	root := commandTree(os.Stdin, os.Stdout, os.Stderr)
	stop := exitAfterSignal(ctx, cancel, root, os.Args[1:])
	code := execute(ctx, root, os.Args[1:])
	stop()
	cancel()
	os.Exit(code)
}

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
		writeError(os.Stderr, errors.New("interrupted"))
		os.Exit(exitInterrupted)
	})
	return func() { cancel() }
}

// exitError ends the process with a status and, unless it is silent, a line.
type exitError struct {
	code int
	err  error // nil: the line was printed already, or is not ours
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// commandTree returns the root of all commands, with their input and output.
func commandTree(in io.Reader, out, errOut io.Writer) *cobra.Command {
	root := (&cli{in: in, out: out, err: errOut}).root()
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	return root
}

// execute runs a command line, reports its error, and returns the exit status.
func execute(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	errOut := root.ErrOrStderr()
	err := unknownCommand(root, args)
	if err == nil {
		err = root.ExecuteContext(ctx)
	}
	if err == nil {
		return 0
	}
	var ee *exitError
	if errors.As(err, &ee) {
		if ee.err != nil {
			writeError(errOut, ee.err)
		}
		return ee.code
	}
	writeError(errOut, err)
	return 1
}

// usageError is a mistake on the command line; it points to the help.
func usageError(cmd *cobra.Command, err error) error {
	return &exitError{code: 2, err: fmt.Errorf("%w\nsee '%s --help'", err, cmd.CommandPath())}
}
